package vikdb

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// How long the lock may stay free before the first waiter is presumed dead or frozen.
	stallTime time.Duration = 500 * time.Millisecond
	// A waiter checks for that every second if it is next, and less often the further back it is, up to this many.
	maxLookAhead int = 5
	maxEvictions int = 64
)

// waiter is one place in the queue for a lock. docs/lock-protocol.md specifies it for all clients.
type waiter struct {
	client          *Client
	lock            string
	value, identity []byte
	lease           uint64
	prefix, ticket  string
	hasJoined       bool
	// Whether the last look found no ticket ahead.
	isFirst bool
	// The lock also works without its queue, as when the ticket would be too long.
	isQueueRejected bool
	// If the key may already be this lease's, those ahead may be waiting for this client.
	mayHoldLock bool
	permanence  *warning
}

func newWaiter(c *Client, lock string, value, identity []byte, lease uint64) *waiter {
	prefix := fmt.Sprintf(".vikdb/waiters/%d:%s/", len(lock), lock)
	return &waiter{
		client: c, lock: lock, value: value, identity: identity, lease: lease, prefix: prefix,
		ticket: fmt.Sprintf("%s%020d", prefix, lease),
	}
}

// acquire returns the lock's key once it has this waiter's lease.
func (w *waiter) acquire(ctx context.Context, warning *warning) (Entry, error) {
	for pauses := (backoff{}); ; {
		holder, err := w.step(ctx)
		switch {
		case err == nil && holder.Lease == w.lease:
			return holder, nil
		case isTemporary(err):
			warning.log(err)
			sleep(ctx, pauses.next())
		case err != nil:
			return Entry{}, err
		}
	}
}

// step tries for the lock in its turn. If someone else holds it, it joins the queue or waits for a while.
func (w *waiter) step(ctx context.Context) (Entry, error) {
	if !w.mayHoldLock && !w.isQueueRejected {
		if err := w.unlessRejected(ctx, w.awaitTurn(ctx)); err != nil {
			return Entry{}, err
		}
	}
	holder, err := w.take(ctx)
	if err != nil || holder.Lease == w.lease {
		return holder, err
	}
	w.noteHolder(holder)
	if !w.hasJoined && !w.isQueueRejected {
		return holder, w.unlessRejected(ctx, w.join(ctx))
	}
	for current := holder; err == nil && current.Version != 0 && current.Version == holder.Version; {
		current, err = w.poll(ctx, holder, pollTime)
	}
	return holder, err
}

// noteHolder warns of data that happens to have the lock's name, because that wait would never end.
func (w *waiter) noteHolder(holder Entry) {
	if holder.isPermanent() {
		w.permanence.log(errPermanentKey)
	}
}

// poll looks often enough, even without a connection of its own, that the others do not take this waiter for dead.
func (w *waiter) poll(ctx context.Context, known Entry, wait time.Duration) (Entry, error) {
	return poller{client: w.client, pool: w.client.queues, interval: stallTime / 2}.poll(ctx, known, wait)
}

// unlessRejected gives up the queue, instead of the lock, if its keys are not accepted.
func (w *waiter) unlessRejected(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil || isTemporary(err) || errors.Is(err, ErrLeaseNotFound) {
		return err
	}
	w.isQueueRejected = true
	return nil
}

func (w *waiter) join(ctx context.Context) error {
	_, err := w.client.Put(ctx, w.ticket, w.identity, WithLease(w.lease), ungrouped)
	w.hasJoined = err == nil
	return err
}

// awaitTurn waits until no ticket is ahead of this waiter.
func (w *waiter) awaitTurn(ctx context.Context) error {
	for {
		// Ascending, because only that direction skips deleted ranges.
		ahead, err := w.ticketsAhead(ctx, maxLookAhead, false)
		if w.isFirst = err == nil && len(ahead) == 0; err != nil || w.isFirst {
			return err
		}
		if w.hasJoined {
			err = w.awaitNearest(ctx, ahead)
		} else {
			err = w.join(ctx)
		}
		if err != nil {
			return err
		}
	}
}

func (w *waiter) awaitNearest(ctx context.Context, ahead []Entry) (err error) {
	count := len(ahead)
	if count == maxLookAhead {
		if ahead, err = w.ticketsAhead(ctx, 1, true); err != nil || len(ahead) == 0 {
			return err
		}
	}
	nearest := ahead[len(ahead)-1]
	current, err := w.poll(ctx, nearest, time.Duration(count)*time.Second)
	if err != nil || current.Version != nearest.Version {
		return err
	}
	return w.evictStalledWaiters(ctx)
}

func (w *waiter) evictStalledWaiters(ctx context.Context) error {
	// A machine may have died with many waiters.
	for count := 1; ; count = least(2*count, maxEvictions) {
		holder, err := w.client.find(ctx, w.lock, ungrouped)
		if w.noteHolder(holder); err != nil || holder.Version != 0 {
			return err
		}
		tickets, err := w.ticketsAhead(ctx, count, false)
		if err != nil || len(tickets) == 0 {
			return err
		}
		sleep(ctx, stallTime)
		txn := Txn{If: []Condition{Absent(w.lock), Exists(tickets[0].Key)}}
		for _, ticket := range tickets {
			txn.Then = append(txn.Then, OpDelete(ticket.Key))
		}
		if result, err := w.client.Txn(ctx, txn, ungrouped); err != nil || !result.Succeeded {
			return err
		}
	}
}

// take stores the lock's key unless it exists, and then leaves the queue. It returns the key as it is afterwards.
func (w *waiter) take(ctx context.Context) (Entry, error) {
	txn := Txn{
		If: []Condition{Absent(w.lock)}, Then: []Op{OpPut(w.lock, w.value, WithLease(w.lease))}, Else: []Op{OpGet(w.lock)},
	}
	if w.hasJoined && !w.isQueueRejected {
		// A read is cheaper than a write that fails.
		if holder, err := w.client.find(ctx, w.lock, ungrouped); err != nil || holder.Version != 0 {
			return holder, err
		}
		txn.Then = append(txn.Then, OpDelete(w.ticket))
		// Nodes remember a deleted range as empty, so later scans need not step over all past tickets.
		if w.isFirst && !w.mayHoldLock {
			txn.Then = append(txn.Then, OpDeleteRange(w.prefix, w.ticket))
		}
	}
	result, err := w.client.Txn(ctx, txn, ungrouped)
	w.mayHoldLock = w.mayHoldLock || errors.Is(err, ErrOutcomeUnknown)
	if err != nil {
		return Entry{}, err
	}
	if result.Succeeded {
		return Entry{Key: w.lock, Version: result.Version, Lease: w.lease}, nil
	}
	if holder, err := result.Results[0].Entry(); err == nil {
		return holder, nil
	}
	return w.client.find(ctx, w.lock, ungrouped)
}

func (w *waiter) ticketsAhead(ctx context.Context, count int, reverse bool) ([]Entry, error) {
	// An earlier state would list tickets that have left.
	return w.client.List(ctx, Range{
		Start: w.prefix, End: w.ticket, Limit: count, Reverse: reverse, KeysOnly: true, LatestPages: true,
	})
}
