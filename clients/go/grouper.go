package vikdb

import (
	"runtime"
	"strings"
	"sync"
	"time"
)

const (
	// An older group no longer holds its lane, so a distant or slow node costs no second round trip.
	laneTime time.Duration = 10 * time.Millisecond
	// How long calls go alone after a node or proxy has rejected a group of their kind.
	ungroupedTime time.Duration = time.Minute
	// How long, and for how many folders, gets go alone after one has broken up a group.
	exclusionTime      time.Duration = 10 * time.Second
	maxExcludedFolders int           = 64
	// Further calls wait for a place. Each write that has one uses a slot, of which the cluster stores a limited number.
	maxGroupedCalls int = 1024
	// How often other callers may run before a group leaves.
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

// lane is the newest exchange of a queue, and the calls that wait behind it.
type lane struct {
	key     queueKey
	takenAt time.Time
	isGroup bool
	// They are nil if no call waits.
	next  *group
	timer *time.Timer
}

// grouper decides which calls travel together. docs/client-rules.md has the rules.
type grouper struct {
	client *Client
	places chan struct{}

	// It also guards the members of all groups.
	mutex           sync.Mutex
	lanes           map[queueKey]*lane
	ungroupedUntil  map[*groupKind]time.Time
	excludedFolders map[string]bool
	excludedUntil   time.Time
}

func newGrouper(client *Client) *grouper {
	return &grouper{
		client: client, places: make(chan struct{}, maxGroupedCalls), lanes: map[queueKey]*lane{},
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
	if len(g.excludedFolders) > 0 && time.Now().After(g.excludedUntil) {
		g.excludedFolders = nil
	}
	return r.isWrite || len(g.excludedFolders) < maxExcludedFolders && !g.excludedFolders[folderOf(r.key)]
}

func (g *grouper) noteRejection(kind *groupKind) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	g.ungroupedUntil[kind] = time.Now().Add(ungroupedTime)
}

// exclude is for a get that was denied or omitted. Both break up a group, and rights and sizes usually follow folders.
func (g *grouper) exclude(key string) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if len(g.excludedFolders) == 0 {
		g.excludedFolders, g.excludedUntil = map[string]bool{}, time.Now().Add(exclusionTime)
	}
	if len(g.excludedFolders) < maxExcludedFolders {
		g.excludedFolders[folderOf(key)] = true
	}
}

func folderOf(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }

// enter returns either a lane, which the caller must release after its own exchange, or its place in a group.
func (g *grouper) enter(key queueKey, k *call, now time.Time) (*lane, *member) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	l := g.lanes[key]
	if l == nil || l.next == nil && now.Sub(l.takenAt) >= laneTime {
		return g.takeLane(key, false), nil
	}
	if l.next == nil {
		l.next = &group{grouper: g, key: key, route: k.route}
		l.timer = time.AfterFunc(laneTime-now.Sub(l.takenAt), func() { g.release(l) })
		// Calls that begin together must not take a round trip longer than the first of them.
		if !l.isGroup {
			go g.releaseOnceQuiet(l)
		}
	}
	m := l.next.add(k, now)
	if l.next.isFull() {
		go l.takeNext().send(nil)
	}
	return nil, m
}

// releaseOnceQuiet first lets the goroutines run that are about to call, so that they can join those that wait.
func (g *grouper) releaseOnceQuiet(l *lane) {
	for yields, before, count := 0, -2, -1; yields < maxYields && count != before; yields++ {
		runtime.Gosched()
		before, count = count, g.waitingCount(l)
	}
	g.release(l)
}

// release gives the lane to the calls that wait. It does nothing if that has happened already.
func (g *grouper) release(l *lane) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	switch {
	case g.lanes[l.key] != l:
	case l.next == nil:
		delete(g.lanes, l.key)
	case len(l.next.members) == 1 && l.next.remaining == 1:
		l.takeNext().members[0].finish(outcome{lane: g.takeLane(l.key, false)})
	default:
		go l.takeNext().send(g.takeLane(l.key, true))
	}
}

func (g *grouper) waitingCount(l *lane) int {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if l.next == nil {
		return 0
	}
	return len(l.next.members)
}

func (g *grouper) takeLane(key queueKey, isGroup bool) *lane {
	l := &lane{key: key, takenAt: time.Now(), isGroup: isGroup}
	g.lanes[key] = l
	return l
}

func (l *lane) takeNext() *group {
	next := l.next
	l.next = nil
	l.timer.Stop()
	return next
}
