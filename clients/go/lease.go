package vikdb

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"
)

// Percentages of the TTL, counted from when the last successful renewal was sent. docs/lock-protocol.md has the rules.
const (
	renewAt int64 = 33
	// A lease that is older leaves too little time to begin any work.
	tooOldAt int64 = 66
	giveUpAt int64 = 79
)

// Enough to get past a frozen node.
const revocationTime time.Duration = 5 * time.Second

// Lease is renewed in the background until it is released. Its keys are deleted when it ends.
type Lease struct {
	client *Client
	id     uint64
	ttl    time.Duration
	ctx    context.Context
	cancel context.CancelFunc

	// It is held for a whole release, and guards the next three.
	releasing sync.Mutex
	// Whether a release has found the lease gone, or has revoked it.
	isGone            bool
	lossBeforeRelease error
	retries           sync.Once

	mutex sync.Mutex
	// When the last successful renewal was sent.
	renewed time.Time
	// Why renewals are failing, and why the lease has ended.
	trouble, end error
}

var errReleased error = newError("released", "the lock or lease has been released")

// NewLease grants a lease, and starts to renew it. The context limits only the grant.
func (c *Client) NewLease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	if err := checkTTL(ttl); err != nil {
		return nil, err
	}
	for deadline := time.Now().Add(c.timeout); time.Now().Before(deadline); {
		sent := time.Now()
		grant, err := c.send(ctx, request{
			method: http.MethodPost, target: "/lease", body: expiry{TTL: seconds(ttl)}, isWrite: true,
		})
		if err != nil {
			return nil, err
		}
		// A grant that had to wait for an election may have used up most of its time.
		if time.Since(sent) <= ttl/2 {
			l := &Lease{client: c, id: grant.ID, ttl: ttl, renewed: sent}
			l.ctx, l.cancel = context.WithCancel(c.lifetime)
			c.spawn(l.keepAlive)
			return l, nil
		}
	}
	return nil, newError("unavailable", "granting a lease took more than half of its TTL")
}

// ID is the argument for WithLease.
func (l *Lease) ID() uint64 { return l.id }

// Context is cancelled when the lease is lost or released, and before it can expire. In a process that has just been
// paused, only its own Err is right at once, since that looks at the clock. Done and derived contexts follow shortly.
func (l *Lease) Context() context.Context { return leaseContext{l.ctx, l.Err, l.cancel} }

// leaseContext does not wait for another goroutine to notice that its lease has ended.
type leaseContext struct {
	context.Context
	// The Err of its lease or lock.
	end    func() error
	cancel context.CancelFunc
}

type lossKey struct{}

func (c leaseContext) Err() error {
	if c.end() != nil {
		c.cancel()
	}
	return c.Context.Err()
}

func (c leaseContext) Value(key any) any {
	if key == (lossKey{}) {
		if err := c.end(); errors.Is(err, ErrLost) {
			return err
		}
	}
	return c.Context.Value(key)
}

// lossOf returns nil unless the context comes from a lease or lock that was lost.
func lossOf(ctx context.Context) *Error {
	loss, _ := ctx.Value(lossKey{}).(*Error)
	return loss
}

// Err is nil while the lease is certain to be valid. After a loss it is ErrLost, with the reason.
func (l *Lease) Err() error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.end == nil && l.client.lifetime.Err() != nil {
		l.end = ErrClosed
	}
	if l.end == nil && l.timeUntil(giveUpAt) <= 0 {
		reason := "it could not be renewed in time"
		if failure := (*Error)(nil); errors.As(l.trouble, &failure) {
			reason += ": " + failure.Message
		}
		l.end = l.loss(reason)
	}
	if l.end != nil {
		l.cancel()
	}
	return l.end
}

// Release cancels the lease's context, and deletes its keys. It returns ErrLost if the lease was lost before.
//
// It takes no context, so that it still works after yours has ended, and it tries for at most five seconds.
// After an outage the client keeps trying in the background, until it is closed. You can also call it again.
func (l *Lease) Release() error {
	return l.release(revocationTime, nil)
}

// release reports a loss only if that came before the first call. What the cluster says later counts for that only
// while the lease cannot have expired, and cannot have been revoked by an earlier attempt. The same goes for check,
// which may find a loss that the lease itself does not show.
func (l *Lease) release(timeout time.Duration, check func() error) error {
	l.releasing.Lock()
	defer l.releasing.Unlock()
	if l.isGone {
		return l.lossBeforeRelease
	}
	end := l.Err()
	l.finish(errReleased)
	learn := func(loss error) {
		if end == nil && l.lossBeforeRelease == nil && l.timeLeft(100) > 0 {
			l.lossBeforeRelease = loss
		}
	}
	if end == nil && check != nil {
		learn(check())
	} else if end != nil && !errors.Is(end, errReleased) {
		l.lossBeforeRelease = end
	}
	err := l.revoke(context.Background(), timeout)
	if isTemporary(err) {
		l.retries.Do(func() { l.client.spawn(l.revokeEventually) })
	}
	if failure := (*Error)(nil); errors.Is(err, ErrLeaseNotFound) && errors.As(err, &failure) {
		err = nil
		if !failure.followsOpenAttempt {
			learn(l.loss("it has expired or was revoked"))
		}
	}
	l.isGone = err == nil
	if l.lossBeforeRelease != nil {
		return l.lossBeforeRelease
	}
	return err
}

func (l *Lease) revoke(ctx context.Context, timeout time.Duration) error {
	_, err := l.client.send(ctx, request{
		method: http.MethodDelete, target: "/lease/" + decimal(l.id), isWrite: true, pool: l.client.upkeep,
		timeout: timeout,
	})
	return err
}

// revokeEventually spares others the wait for its expiry, which begins anew when the cluster has a leader again. Leases
// take turns, so that an outage costs one request at a time.
func (l *Lease) revokeEventually() {
	ctx := l.client.lifetime
	l.client.lateRelease <- struct{}{}
	defer func() { <-l.client.lateRelease }()
	for pauses := (backoff{}); isTemporary(l.revoke(ctx, revocationTime)); {
		sleep(ctx, pauses.next())
	}
}

func (l *Lease) loss(reason string) error {
	return newError("lost", "lease %d was lost: %s", l.id, reason)
}

// finish ends the lease for this process, unless it has ended for another reason.
func (l *Lease) finish(reason error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.end == nil {
		l.end = reason
	}
	l.cancel()
}

// timeUntil needs the mutex. It takes the earlier of both clocks, because the monotonic one stops during a suspend.
func (l *Lease) timeUntil(percent int64) time.Duration {
	moment := l.renewed.Add(l.ttl / 100 * time.Duration(percent))
	return least(time.Until(moment), time.Until(moment.Round(0)))
}

func (l *Lease) timeLeft(percent int64) time.Duration {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.timeUntil(percent)
}

func (l *Lease) keepAlive() {
	var pauses backoff
	for l.Err() == nil {
		if wait := l.timeLeft(renewAt); wait > 0 {
			// Timers stop during a suspend too.
			sleep(l.ctx, least(wait, time.Second))
		} else if l.renew() {
			pauses = backoff{}
		} else {
			sleep(l.ctx, least(pauses.next(), l.timeLeft(giveUpAt)))
		}
	}
}

func (l *Lease) renew() bool {
	sent, timeout := time.Now(), l.timeLeft(giveUpAt)
	if timeout <= 0 {
		return false
	}
	reply, err := l.client.send(l.ctx, request{
		method: http.MethodPost, target: "/lease/renew", body: map[string][]uint64{"ids": {l.id}}, isWrite: true,
		pool: l.client.upkeep, timeout: timeout, silence: l.ttl / 10,
	})
	if err == nil && len(reply.Gone) > 0 {
		l.finish(l.loss("it has expired or was revoked"))
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.trouble = err; err == nil {
		l.renewed = sent
	}
	return err == nil
}
