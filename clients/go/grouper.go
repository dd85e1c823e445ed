package vikdb

import (
	"runtime"
	"strings"
	"sync"
	"time"
)

const (
	// With a second lane, calls that only happen to overlap do not wait. A group takes both, so that the next is large.
	laneCount int = 2
	// An older exchange no longer holds its lane, so a distant or slow node costs no second round trip.
	laneTime time.Duration = 10 * time.Millisecond
	// How long calls go alone after a node or proxy has rejected a group of their kind.
	ungroupedTime time.Duration = time.Minute
	// How long, and for how many folders, gets go alone after one was denied.
	denialTime       time.Duration = 10 * time.Second
	maxDeniedFolders int           = 64
	// Further calls wait for a place. Each write that has one uses a slot, of which the cluster stores a limited number.
	maxGroupedCalls int = 1024
	// How often the callers that have just been answered may run before the next group leaves.
	maxYields int = 8
)

// queueKey is what the calls of a group have in common.
type queueKey struct {
	kind        *groupKind
	route       route
	token       string
	isForwarded bool
	silence     time.Duration
}

// callQueue exists while an exchange holds one of its lanes.
type callQueue struct {
	key queueKey
	// Oldest first.
	lanes []*lane
	// The calls that wait; nil if there are none.
	next  *group
	timer *time.Timer
}

type lane struct {
	queue   *callQueue
	takenAt time.Time
	isGroup bool
}

// grouper decides which calls travel together. docs/client-rules.md has the rules.
type grouper struct {
	client *Client
	places chan struct{}

	// It also guards the members of all groups.
	mutex          sync.Mutex
	queues         map[queueKey]*callQueue
	ungroupedUntil map[*groupKind]time.Time
	deniedFolders  map[string]bool
	deniedUntil    time.Time
}

func newGrouper(client *Client) *grouper {
	return &grouper{
		client: client, places: make(chan struct{}, maxGroupedCalls), queues: map[queueKey]*callQueue{},
		ungroupedUntil: map[*groupKind]time.Time{},
	}
}

// accepts reports whether the request may share an exchange now.
func (g *grouper) accepts(r *request) bool {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if until, exists := g.ungroupedUntil[r.groupKind]; exists && time.Now().Before(until) {
		return false
	}
	if len(g.deniedFolders) > 0 && time.Now().After(g.deniedUntil) {
		g.deniedFolders = nil
	}
	return r.isWrite || len(g.deniedFolders) < maxDeniedFolders && !g.deniedFolders[folderOf(r.key)]
}

func (g *grouper) noteRejection(kind *groupKind) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	g.ungroupedUntil[kind] = time.Now().Add(ungroupedTime)
}

// noteDenial is for a get. One key that may not be read fails a whole group, and rights usually follow folders.
func (g *grouper) noteDenial(key string) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if len(g.deniedFolders) == 0 {
		g.deniedFolders, g.deniedUntil = map[string]bool{}, time.Now().Add(denialTime)
	}
	if len(g.deniedFolders) < maxDeniedFolders {
		g.deniedFolders[folderOf(key)] = true
	}
}

func folderOf(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }

// enter returns either a lane, which the caller must release after its own exchange, or its place in a group.
func (g *grouper) enter(key queueKey, k *call, now time.Time) (*lane, *member) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	q := g.queues[key]
	if q == nil {
		q = &callQueue{key: key}
		g.queues[key] = q
	}
	if q.next == nil {
		if !q.hasFreeLane() && now.Sub(q.lanes[0].takenAt) >= laneTime {
			q.lanes = q.lanes[1:]
		}
		if q.hasFreeLane() {
			return q.takeLane(false), nil
		}
		oldest := q.lanes[0]
		q.next = &group{grouper: g, key: key, route: k.route}
		q.timer = time.AfterFunc(laneTime-now.Sub(oldest.takenAt), func() { g.passOn(oldest) })
	}
	m := q.next.add(k, now)
	if q.next.isFull() {
		go q.takeNext().send(nil)
	}
	return nil, m
}

// release is for the end of an exchange. If calls wait, those that were just answered get a moment to join them.
// Otherwise the same callers would take turns for ever, and each would need two round trips.
func (g *grouper) release(l *lane) {
	if !l.isGroup && g.waitingCount(l.queue) == 0 {
		g.passOn(l)
		return
	}
	go func() {
		for yields, before, count := 0, -2, -1; yields < maxYields && count != before; yields++ {
			runtime.Gosched()
			before, count = count, g.waitingCount(l.queue)
		}
		g.passOn(l)
	}()
}

// passOn gives the lane to the calls that wait. It does nothing if that has happened already.
func (g *grouper) passOn(l *lane) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	q := l.queue
	position := indexOf(q.lanes, l)
	if position < 0 {
		return
	}
	q.lanes = append(q.lanes[:position], q.lanes[position+1:]...)
	switch {
	case q.next != nil && len(q.next.members) == 1 && q.next.remaining == 1:
		q.takeNext().members[0].finish(outcome{lane: q.takeLane(false)})
	case q.next != nil:
		q.lanes = nil
		go q.takeNext().send(q.takeLane(true))
	case len(q.lanes) == 0:
		delete(g.queues, q.key)
	}
}

func (g *grouper) waitingCount(q *callQueue) int {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if q.next == nil {
		return 0
	}
	return len(q.next.members)
}

func (q *callQueue) hasFreeLane() bool {
	return len(q.lanes) == 0 || len(q.lanes) < laneCount && !q.lanes[0].isGroup
}

func (q *callQueue) takeLane(isGroup bool) *lane {
	l := &lane{queue: q, takenAt: time.Now(), isGroup: isGroup}
	q.lanes = append(q.lanes, l)
	return l
}

func (q *callQueue) takeNext() *group {
	next := q.next
	q.next = nil
	q.timer.Stop()
	return next
}
