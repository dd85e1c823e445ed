package vikdb

import (
	"context"
	"net"
	"sync"
	"time"
)

const (
	// Further exchanges and dials end with their callers.
	maxAbandoned int = 64
	// How long callers may give up on a node, without any response in between, before the client leaves it.
	suspiciousSilence time.Duration = 100 * time.Millisecond
	// A single endpoint may be a load balancer with this many nodes.
	minRound int = 3
)

// silenceTracker adds up the waits of callers whose deadlines are too short to show that a node has failed.
type silenceTracker struct {
	// How many nodes to leave before the network is the likelier cause.
	round int

	mutex sync.Mutex
	// Only responses that a caller has received count.
	respondedAt, waitingSince time.Time
	departures                int
}

func (t *silenceTracker) noteResponse() {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.respondedAt, t.waitingSince, t.departures = time.Now(), time.Time{}, 0
}

// shouldLeave reports whether to leave the node, after a caller has waited for it in vain since began.
func (t *silenceTracker) shouldLeave(began time.Time, limit time.Duration) bool {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if began.Before(t.respondedAt) {
		began = t.respondedAt
	}
	if t.waitingSince.IsZero() || began.Before(t.waitingSince) {
		t.waitingSince = began
	}
	if rounds := t.departures / t.round; rounds > 0 {
		limit = least(time.Duration(rounds)*time.Second, maxSilence)
	}
	if time.Since(t.waitingSince) < limit {
		return false
	}
	t.waitingSince, t.departures = time.Time{}, t.departures+1
	return true
}

// giveUp is for a caller who has waited in vain since began.
func (c *Client) giveUp(a *attempt, began time.Time, limit time.Duration) {
	if !c.isCurrent(a.route) || !c.silence.shouldLeave(began, limit) {
		return
	}
	// A new connection that is slow says nothing against those that others have made.
	if a.wasIdle.Load() {
		c.movePast(a.route)
	} else {
		c.advance(a.route)
	}
}

// valuesOf has the values of a context, but does not end with it.
type valuesOf struct{ context.Context }

func (valuesOf) Deadline() (time.Time, bool) { return time.Time{}, false }
func (valuesOf) Done() <-chan struct{}       { return nil }
func (valuesOf) Err() error                  { return nil }

// runDetached is like a.run, but the context ends only the wait. Then it calls abandon, and keeps the connection.
func (c *Client) runDetached(ctx context.Context, a *attempt, abandon func()) (*reply, error) {
	own, cancel := context.WithCancel(valuesOf{ctx})
	done := make(chan struct{})
	var result *reply
	var err error
	go func() {
		defer close(done)
		defer cancel()
		result, err = a.run(own)
	}()
	select {
	case <-done:
		return result, err
	case <-ctx.Done():
	}
	abandon()
	// A write that was not sent must stay unsent. Its dial continues by itself.
	if !a.isWritten.Load() || !c.runOn(a.route, done, cancel) {
		cancel()
		<-done
	}
	return nil, errSilent
}

// runOn waits for work whose caller has gone. If that takes too long, it cancels the work and leaves the node. It
// reports whether there was room for that.
func (c *Client) runOn(used *route, done <-chan struct{}, cancel context.CancelFunc) bool {
	select {
	case c.abandoned <- struct{}{}:
	default:
		return false
	}
	c.spawn(func() {
		defer func() { <-c.abandoned }()
		limit, stop := context.WithTimeout(c.lifetime, maxSilence)
		defer stop()
		select {
		case <-done:
		case <-limit.Done():
			cancel()
			<-done
			if c.isCurrent(used) {
				c.movePast(used)
			}
		}
	})
	return true
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// outlivingAttempts lets a dial continue after its attempt has ended. net/http then keeps the connection for another.
func outlivingAttempts(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		a := attemptOf(ctx)
		own, cancel := context.WithCancel(valuesOf{ctx})
		defer cancel()
		go func() {
			select {
			case <-own.Done():
			case <-a.over:
				if !a.client.runOn(a.route, own.Done(), cancel) {
					cancel()
				}
			}
		}()
		return dial(own, network, address)
	}
}
