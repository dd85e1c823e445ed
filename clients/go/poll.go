package vikdb

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// How many seconds a poll waits. A frozen node delays the news of a change by this much more than its silence.
const pollSeconds int = 2

// poll waits for a while for a key to lose a version, and returns what the key is then. A missing key has version 0.
//
// If all connections for that are in use, it only reads the key after the interval.
func (c *Client) poll(ctx context.Context, known Entry, wait int, interval time.Duration) (Entry, error) {
	select {
	case c.polls.slots <- struct{}{}:
		defer func() { <-c.polls.slots }()
	default:
		sleep(ctx, interval)
		return c.find(ctx, known.Key)
	}
	reply, err := c.sendForKey(ctx, known.Key, request{
		method: http.MethodGet, target: "?" + options{}.query() + "&wait=" + decimal(uint64(wait)),
		header: http.Header{"If-None-Match": {entityTag(known.Version)}}, pollTime: time.Duration(wait) * time.Second,
		pool: &pool{transports: c.polls.transports},
	})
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
