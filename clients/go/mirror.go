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
	lag  *warning

	mutex   sync.Mutex
	entries map[string]Entry
	// A copy of entries that callers share. It is nil until one of them wants it.
	snapshot  map[string]Entry
	changed   chan struct{}
	heardFrom time.Time
	version   uint64
	// It is closed when the version changes, and is nil while nobody waits for that.
	advanced chan struct{}
}

// Mirror waits for the first complete state of a prefix. The context limits only that wait. Once a node has
// responded to this client, the wait outlasts outages.
func (c *Client) Mirror(ctx context.Context, prefix string) (*Mirror, error) {
	lifetime, stop := context.WithCancel(c.lifetime)
	first := make(chan struct{})
	m := &Mirror{stop: stop, done: make(chan struct{}), changed: first}
	w := c.newWatch("prefix", prefix, WatchOptions{InitialState: true}, m.apply)
	w.noteProgress = m.noteProgress
	w.isPersistent, m.lag = true, w.warning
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

// Err is nil while the mirror follows the cluster. Otherwise it is the cause, such as an outage or a rejected token.
func (m *Mirror) Err() error {
	select {
	case <-m.done:
		return errMirrorClosed
	default:
		return m.lag.err()
	}
}

var errMirrorClosed error = newError("closed", "the mirror or its client is closed")

// WaitFor returns once the mirror shows the write with this version, and all before it. That may take a second longer
// if the write changed none of the mirror's keys.
func (m *Mirror) WaitFor(ctx context.Context, version uint64) error {
	for {
		m.mutex.Lock()
		if m.advanced == nil {
			m.advanced = make(chan struct{})
		}
		isReached, advanced := m.version >= version, m.advanced
		m.mutex.Unlock()
		if isReached {
			return nil
		}
		select {
		case <-advanced:
		case <-m.done:
			return errMirrorClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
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

func (m *Mirror) noteProgress(position Position) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.heardFrom, m.version = time.Now(), position.Version
	if m.advanced != nil {
		close(m.advanced)
		m.advanced = nil
	}
}
