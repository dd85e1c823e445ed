package vikdb

import (
	"context"
	"sync"
	"time"
)

// Mirror is a local copy of the keys with a prefix. It never shows part of a transaction.
//
// It resumes after any failure, even a restore of the cluster. Meanwhile it keeps the last state, its age grows, and it
// logs a warning if that lasts.
type Mirror struct {
	stop context.CancelFunc
	done chan struct{}

	mutex   sync.Mutex
	entries map[string]Entry
	// A copy of entries that callers share. It is nil until one of them wants it.
	snapshot  map[string]Entry
	changed   chan struct{}
	heardFrom time.Time
}

// Mirror waits for the first complete state of a prefix. The context limits only that wait.
func (c *Client) Mirror(ctx context.Context, prefix string) (*Mirror, error) {
	lifetime, stop := context.WithCancel(c.lifetime)
	first := make(chan struct{})
	m := &Mirror{stop: stop, done: make(chan struct{}), changed: first}
	w := c.newWatch("prefix", prefix, WatchOptions{InitialState: true}, m.apply)
	w.noteProgress = m.noteProgress
	w.isPersistent = true
	var err error
	c.spawn(func() {
		defer close(m.done)
		err = w.run(lifetime)
	})
	select {
	case <-first:
		return m, nil
	case <-m.done:
		stop()
		return nil, err
	case <-ctx.Done():
		m.Close()
		return nil, ctx.Err()
	}
}

// Snapshot returns the current entries by key, and a channel that is closed at the next change. Callers share the map
// and its values, so they must not modify them. The first call after a change copies the map.
func (m *Mirror) Snapshot() (entries map[string]Entry, changed <-chan struct{}) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if m.snapshot == nil {
		m.snapshot = make(map[string]Entry, len(m.entries))
		for key, entry := range m.entries {
			m.snapshot[key] = entry
		}
	}
	return m.snapshot, m.changed
}

// Get returns one entry, without copying the map. The caller must not modify its value.
func (m *Mirror) Get(key string) (entry Entry, exists bool) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	entry, exists = m.entries[key]
	return entry, exists
}

// Age is the time since a node last sent a change or confirmed that there is none.
func (m *Mirror) Age() time.Duration {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	return time.Since(m.heardFrom)
}

// Done is closed when the mirror or its client has been closed, after which nothing changes.
func (m *Mirror) Done() <-chan struct{} { return m.done }

// Close stops following the cluster.
func (m *Mirror) Close() error {
	m.stop()
	<-m.done
	return nil
}

func (m *Mirror) apply(event Event) error {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if event.IsReset {
		m.entries = make(map[string]Entry, len(event.Changes))
	}
	for _, change := range event.Changes {
		if change.IsDelete {
			delete(m.entries, change.Key)
		} else {
			m.entries[change.Key] = change.Entry
		}
	}
	close(m.changed)
	m.snapshot, m.changed, m.heardFrom = nil, make(chan struct{}), time.Now()
	return nil
}

func (m *Mirror) noteProgress() {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.heardFrom = time.Now()
}
