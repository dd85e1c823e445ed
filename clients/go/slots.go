package vikdb

import (
	"encoding/hex"
	"strconv"
	"sync"
)

// slot makes the idempotency keys of writes that are sent one after another. The cluster remembers only the last.
type slot struct {
	id     string
	number uint64
}

// nextKey has a random tail, so that the clone of a process never gets the response to its original's write.
func (s *slot) nextKey() string {
	s.number++
	return "slot." + s.id + "." + strconv.FormatUint(s.number, 10) + "." + hex.EncodeToString(random(8))
}

// slotStack has the slots that no write is using, so there are as many as there were writes at once.
type slotStack struct {
	mutex sync.Mutex
	free  []*slot
}

func (s *slotStack) take() *slot {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(s.free) == 0 {
		return &slot{id: hex.EncodeToString(random(16))}
	}
	last := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
	return last
}

func (s *slotStack) giveBack(free *slot) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.free = append(s.free, free)
}
