package vikdb

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// The longest wait of a poll. A frozen node delays the news of a change by this much more than its silence.
const pollTime time.Duration = 2 * time.Second

// poller waits for changes of single keys.
type poller struct {
	client *Client
	// While it has no free connection, or if it is nil, a key is only read after the interval.
	pool              *pool
	interval, silence time.Duration
}

// poller is for the keys of this lease, which must be looked at more often the shorter its TTL is.
func (l *Lease) poller() poller {
	return poller{client: l.client, pool: l.client.polls, interval: l.ttl / 10, silence: l.ttl / 20}
}

// poll waits for a while for a key to lose a version, and returns what the key is then. A missing key has version 0.
func (p poller) poll(ctx context.Context, known Entry, wait time.Duration) (Entry, error) {
	r := request{method: http.MethodGet, target: "?" + options{}.query(), silence: p.silence}
	if p.takeSlot() {
		defer p.pool.leave()
		r.target += "&wait=" + decimal(uint64(wait/time.Second))
		r.header = http.Header{"If-None-Match": {entityTag(known.Version)}}
		r.pollTime, r.pool = wait, &pool{transports: p.pool.transports}
	} else {
		sleep(ctx, p.interval)
	}
	reply, err := p.client.sendForKey(ctx, known.Key, r)
	switch {
	case errors.Is(err, ErrKeyNotFound):
		return Entry{Key: known.Key}, nil
	case err != nil:
		return Entry{}, err
	case reply.status == http.StatusNotModified:
		return known, nil
	}
	return reply.entry(known.Key), nil
}

func (p poller) takeSlot() bool {
	if p.pool == nil {
		return false
	}
	select {
	case p.pool.places <- struct{}{}:
		return true
	default:
		return false
	}
}
