package vikdb

import (
	"context"
	"errors"
	"time"
)

// Registration keeps a key present while this process is. If the process dies, the key stays for at most its TTL.
//
// The key is stored again if it is deleted or expires in an outage, but not when someone else has overwritten it.
type Registration struct {
	client *Client
	key    string
	value  []byte
	stop   context.CancelFunc
	done   chan struct{}

	// Only the background goroutine uses these until it is done.
	lease *Lease
	// The key may still be attached to one of the leases that were given up.
	earlierLeases map[uint64]bool
	warning       *warning
}

// Register stores a key, and keeps it until Close. The context limits only the first write. Once a node has responded
// to this client, that outlasts outages.
//
// It replaces a key that has a lease or a TTL, and fails with ErrConditionFailed for a permanent one. The token must
// allow reading and writing the key.
func (c *Client) Register(ctx context.Context, key string, value []byte, ttl time.Duration) (*Registration, error) {
	r := &Registration{
		client: c, key: key, value: clone(value), done: make(chan struct{}), earlierLeases: map[uint64]bool{},
		warning: c.warning("%q may be missing until it can be stored again", key),
	}
	if err := c.outlastOutages(ctx, c.warning("still waiting to register %q after an error", key), func() (err error) {
		if r.lease, err = c.NewLease(ctx, ttl); err != nil {
			return err
		}
		if err = r.storeFirst(ctx); err != nil {
			_ = r.lease.release(withdrawalTime, nil)
		}
		return err
	}); err != nil {
		return nil, err
	}
	lifetime, stop := context.WithCancel(c.lifetime)
	r.stop = stop
	c.spawn(func() { r.keep(lifetime) })
	return r, nil
}

// Err is nil while the key is being kept. Otherwise it is the reason why the key may be missing.
func (r *Registration) Err() error {
	select {
	case <-r.done:
		return newError("closed", "the registration or its client is closed")
	default:
		return r.warning.err()
	}
}

// Close removes the key, unless someone else has overwritten it. It tries as Lease.Release does.
func (r *Registration) Close() error {
	r.stop()
	<-r.done
	if err := r.lease.Release(); !errors.Is(err, ErrLost) {
		return err
	}
	return nil
}

// storeFirst is the only put that replaces someone else's value, or two processes would overwrite each other for ever.
func (r *Registration) storeFirst(ctx context.Context) error {
	for deadline := time.Now().Add(r.client.timeout); ; {
		current, err := r.client.find(ctx, r.key, ungrouped)
		if err != nil {
			return err
		}
		if current.isPermanent() {
			err := newError("precondition_failed", "%q is a permanent key, which a registration would overwrite and "+
				"later delete: choose another key, or delete this one first", r.key)
			err.Version = current.Version
			return err
		}
		// A key becomes permanent only with a new version, so this replaces no such key.
		if _, err = r.store(ctx, current); !errors.Is(err, ErrConditionFailed) || time.Now().After(deadline) {
			return err
		}
	}
}

func (r *Registration) store(ctx context.Context, replaced Entry) (Entry, error) {
	version, err := r.client.Put(ctx, r.key, r.value, WithLease(r.lease.id), IfVersion(replaced.Version), ungrouped)
	return Entry{Key: r.key, Version: version, Lease: r.lease.id}, err
}

func (r *Registration) keep(ctx context.Context) {
	defer close(r.done)
	for pauses := (backoff{}); ctx.Err() == nil; sleep(ctx, pauses.next()) {
		err := r.keepOnLease(ctx, &pauses)
		if errors.Is(err, ErrLeaseNotFound) {
			r.lease.finish(r.lease.loss("it has expired or was revoked"))
		}
		if loss := r.lease.Err(); loss != nil {
			err = loss
		}
		if ctx.Err() == nil && !errors.Is(err, ErrConditionFailed) {
			r.warning.log(err)
		}
	}
}

// keepOnLease returns at the first error.
func (r *Registration) keepOnLease(ctx context.Context, pauses *backoff) error {
	if r.lease.Err() != nil {
		// The old lease is left to expire. If it is still valid, the key moves to the new one without a gap.
		lease, err := r.client.NewLease(ctx, r.lease.ttl)
		if err != nil {
			return err
		}
		r.earlierLeases[r.lease.id], r.lease = true, lease
	}
	ctx, stop := r.client.join(ctx, r.lease.ctx)
	defer stop()
	current, err := r.client.find(ctx, r.key, ungrouped)
	for err == nil {
		if current.Version == 0 || r.earlierLeases[current.Lease] {
			current, err = r.store(ctx, current)
			continue
		}
		*pauses = backoff{}
		r.warning.reset()
		current, err = r.lease.poller().poll(ctx, current, pollTime)
	}
	return err
}
