package vikdb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

// LockOptions are the settings of a lock or an election.
type LockOptions struct {
	// TTL is how long the lock stays held if this process dies. The default is 30 seconds.
	TTL time.Duration
	// Value is stored in the lock's key, such as the leader's address. The default is the host name and process id.
	Value []byte
}

// Lock is a cluster-wide lock that this client holds. It is the same as that of `vikdb lock`, and is not reentrant.
type Lock struct {
	lease *Lease
	key   Entry
}

const (
	// A key is polled only after this, so that a lock that is held briefly opens no connection.
	pollDelay time.Duration = 50 * time.Millisecond
	// A node that lags may deny a right that was just granted.
	maxDenials int = 3
	// How long giving up a place in the queue, or a last look at the key, may delay the caller.
	withdrawalTime time.Duration = time.Second
)

var (
	errKeyChanged   error = newError("lost", "its key was changed or deleted")
	errPermanentKey error = errors.New("the key has no lease or time to live, so it stays locked until it is deleted")
)

// Lock waits for a lock until the context ends. Waiters get it in order of arrival. The context limits only the wait.
//
// Once a node has responded to this client, the wait outlasts outages. The token must allow reading and writing name.
func (c *Client) Lock(ctx context.Context, name string, options LockOptions) (lock *Lock, err error) {
	warning := c.warning("still waiting for the lock %q after an error", name)
	permanence := c.warning("waiting for the lock %q", name)
	err = c.outlastOutages(ctx, warning, func() (err error) {
		lock, err = c.compete(ctx, name, options, func(ctx context.Context, w *waiter) (Entry, error) {
			w.permanence = permanence
			return w.acquire(ctx, warning)
		})
		return err
	})
	return lock, err
}

// TryLock is like Lock, but fails with ErrLockHeld instead of waiting.
func (c *Client) TryLock(ctx context.Context, name string, options LockOptions) (*Lock, error) {
	return c.compete(ctx, name, options, func(ctx context.Context, w *waiter) (Entry, error) {
		holder, err := w.take(ctx)
		if err == nil && holder.isPermanent() {
			err = &Error{Code: "lock_held", Key: name, Message: errPermanentKey.Error()}
		} else if err == nil && holder.Lease != w.lease {
			err = newError("lock_held", "someone else holds the lock %q", name)
		}
		return holder, err
	})
}

// compete makes one try for a lock, with one lease.
func (c *Client) compete(
	ctx context.Context, name string, options LockOptions, acquire func(context.Context, *waiter) (Entry, error),
) (*Lock, error) {
	if name == "" {
		return nil, invalid("the name of a lock must not be empty")
	}
	host, _ := os.Hostname()
	identity := []byte(fmt.Sprintf("%s %d", host, os.Getpid()))
	if options.Value == nil {
		options.Value = identity
	}
	if options.TTL == 0 {
		options.TTL = 30 * time.Second
	}
	lease, err := c.NewLease(ctx, options.TTL)
	if err != nil {
		return nil, err
	}
	waiting, stop := c.join(ctx, lease.ctx)
	key, err := acquire(waiting, newWaiter(c, name, options.Value, identity, lease.id))
	stop()
	if end := lease.Err(); end != nil && ctx.Err() == nil {
		err = end
	} else if err == nil && lease.timeLeft(tooOldAt) <= 0 {
		err = lease.loss("it could not be renewed in time")
	}
	if err != nil {
		// The lease may have a ticket, or even the lock.
		_ = lease.release(withdrawalTime, nil)
		return nil, err
	}
	lock := &Lock{lease, key}
	polling := lease.poller()
	c.spawn(func() { lock.guardKey(polling) })
	// A poll at a frozen node would hide a change for too much of a short TTL.
	if reading := polling; reading.interval < pollTime {
		reading.pool = nil
		c.spawn(func() { lock.guardKey(reading) })
	}
	return lock, nil
}

// Fence is the fencing token, which grows from each holder to the next. It is the version of the lock's key.
func (l *Lock) Fence() uint64 { return l.key.Version }

// IsHeld is a condition that holds only while this holder has the lock. A process can be paused right after it has
// checked its context, so guard important writes with this, or with a resource that rejects older fences.
func (l *Lock) IsHeld() Condition { return VersionIs(l.key.Key, Equal, l.key.Version) }

// Context is that of the lock's Lease. A lock is also lost if its key is changed or deleted, or may no longer be read.
func (l *Lock) Context() context.Context { return leaseContext{l.lease.ctx, l.Err, l.lease.cancel} }

// Err is nil while the lock is held. After a loss it is ErrLost, with the reason.
func (l *Lock) Err() error { return l.explain(l.lease.Err()) }

// Release gives the lock to the next waiter, as Lease.Release does. It returns ErrLost if the lock was lost before.
func (l *Lock) Release() error { return l.explain(l.lease.release(revocationTime, l.checkKey)) }

// checkKey finds a change that guardKey has not heard of yet, although a write that IsHeld guards may have failed.
func (l *Lock) checkKey() error {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawalTime)
	defer cancel()
	if current, err := l.lease.client.find(ctx, l.key.Key, ungrouped); err == nil && current.Version != l.key.Version {
		return errKeyChanged
	}
	return nil
}

func (l *Lock) explain(err error) error {
	if failure := (*Error)(nil); errors.Is(err, ErrLost) && errors.As(err, &failure) {
		return newError("lost", "the lock %q was lost: %s", l.key.Key, failure.Message)
	}
	return err
}

// guardKey ends the lock when its key changes. It ignores outages, in which the lease's renewals fail too.
func (l *Lock) guardKey(p poller) {
	lease, denials := l.lease, 0
	var pauses backoff
	for isHeld := sleep(lease.ctx, pollDelay); isHeld; isHeld = lease.ctx.Err() == nil {
		current, err := p.poll(lease.ctx, l.key, pollTime)
		if errors.Is(err, ErrForbidden) {
			denials++
		}
		switch {
		case err == nil && current.Version != l.key.Version:
			lease.finish(errKeyChanged)
		case err == nil:
			denials, pauses = 0, backoff{}
		case denials >= maxDenials:
			lease.finish(newError("lost", "its key could not be read: %v", err))
		default:
			sleep(lease.ctx, pauses.next())
		}
	}
}

// Lead takes part in an election, which is a lock that is taken again after each loss. It calls work whenever this
// process leads, with a context that ends with the leadership, and releases the lock once work has returned.
//
// If work returns while it still leads, Lead returns its result. To find the leader, read or watch the key name.
func (c *Client) Lead(
	ctx context.Context, name string, options LockOptions, work func(context.Context, *Lock) error,
) error {
	if options.Value != nil {
		options.Value = clone(options.Value)
	}
	for {
		lock, err := c.Lock(ctx, name, options)
		if err != nil {
			return err
		}
		err, loss := lock.runAndRelease(ctx, work)
		if errors.Is(loss, ErrClosed) {
			return loss
		}
		if !errors.Is(loss, ErrLost) || ctx.Err() != nil {
			return err
		}
		if err != nil {
			loss = fmt.Errorf("%w; the leader's work ended with: %v", loss, err)
		}
		c.logger.Printf("warning: %v", loss)
	}
}

func (l *Lock) runAndRelease(ctx context.Context, work func(context.Context, *Lock) error) (result, release error) {
	leading, stop := l.lease.client.join(ctx, l.lease.ctx)
	defer stop()
	defer func() { release = l.Release() }()
	return work(leaseContext{leading, l.Err, stop}, l), nil
}
