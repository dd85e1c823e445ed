package vikdb

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"
	"time"
)

// Range selects keys for Scan. The zero value is all keys.
type Range struct {
	// Set either Prefix, or the bounds. Start is inclusive, End is exclusive, and an empty bound is open.
	Prefix, Start, End string
	// Limit is the most entries to visit, unless it is 0.
	Limit    int
	Reverse  bool
	KeysOnly bool
	// With LatestPages each page shows the newest state, and so the scan needs no history.
	LatestPages bool
	// With Snapshot one node pins the state, which needs no history either. The scan fails with ErrGone if that node
	// drops the pin.
	Snapshot bool
}

func (r Range) target(o options) (string, error) {
	if r.Prefix != "" && (r.Start != "" || r.End != "") {
		return "", invalid("set either Prefix, or Start and End")
	}
	if r.Limit < 0 || r.LatestPages && (r.Snapshot || o.at != "") {
		return "", invalid("Limit must not be negative, and LatestPages excludes Snapshot and At")
	}
	target := "/kv/range?encoding=base64&" + o.query()
	add := func(parameter string, isWanted bool) {
		if isWanted {
			target += "&" + parameter
		}
	}
	add("prefix="+encode(r.Prefix), r.Prefix != "")
	add("start="+encode(r.Start), r.Start != "")
	add("end="+encode(r.End), r.End != "")
	add("limit="+strconv.Itoa(r.Limit), r.Limit > 0 && r.Limit < 1000)
	add("order=desc", r.Reverse)
	add("keys_only=true", r.KeysOnly)
	add("pages=latest", r.LatestPages)
	add("snapshot=true", r.Snapshot)
	return target, nil
}

// Scan calls visit for the entries of a range in the byte order of their keys, and fetches them a page at a time. It
// stops at the first error of visit, and returns that. It takes the options At and Stale.
//
// All pages show the state that the first one saw. It fails with ErrGone if no node's history still has that state.
// An access token without the right "history" can read it for only ten minutes (-watch-history). For a longer scan,
// give it that right, or set LatestPages.
func (c *Client) Scan(ctx context.Context, keys Range, visit func(Entry) error, opts ...Option) error {
	_, err := c.scan(ctx, keys, visit, opts)
	return err
}

// scan returns the version of the state that the first page has shown.
func (c *Client) scan(ctx context.Context, keys Range, visit func(Entry) error, opts []Option) (uint64, error) {
	count := 0
	return c.readPages(ctx, keys, "", opts, func(page *reply) (bool, error) {
		for _, item := range page.Items {
			err := visit(item.entry(string(item.Key)))
			if count++; err != nil || count == keys.Limit {
				return false, err
			}
		}
		return true, nil
	})
}

func (c *Client) readPages(
	ctx context.Context, keys Range, parameters string, opts []Option, visit func(*reply) (wantsMore bool, err error),
) (version uint64, err error) {
	o, err := collect(opts, "At", "Stale")
	if err != nil {
		return 0, err
	}
	target, err := keys.target(o)
	if err != nil {
		return 0, err
	}
	r := request{method: http.MethodGet, target: target + parameters, readsPast: o.at != ""}
	for isFirst := true; ; isFirst = false {
		page, err := c.send(ctx, r)
		if err != nil {
			return 0, err
		}
		if isFirst {
			version = page.Index
		}
		if wantsMore, err := visit(page); !wantsMore || page.NextPath == "" {
			return version, err
		}
		r.target, r.readsPast = page.NextPath, !keys.LatestPages
	}
}

// List returns the entries that Scan visits.
func (c *Client) List(ctx context.Context, keys Range, opts ...Option) ([]Entry, error) {
	entries, _, err := c.ListWithPosition(ctx, keys, opts...)
	return entries, err
}

// ListWithPosition also returns the position of the list. A watch with that as After misses no later change.
func (c *Client) ListWithPosition(ctx context.Context, keys Range, opts ...Option) ([]Entry, *Position, error) {
	var entries []Entry
	version, err := c.scan(ctx, keys, func(entry Entry) error {
		entries = append(entries, entry)
		return nil
	}, opts)
	if err != nil {
		return nil, nil, err
	}
	return entries, &Position{Version: version}, nil
}

// Count returns the number of entries that Scan would visit, without fetching them.
func (c *Client) Count(ctx context.Context, keys Range, opts ...Option) (int64, error) {
	count, limit := int64(0), int64(keys.Limit)
	if limit == 0 {
		limit = math.MaxInt64
	}
	keys.Limit, keys.Reverse, keys.KeysOnly = least(keys.Limit, 0), false, false
	if _, err := c.readPages(ctx, keys, "&count_only=true", opts, func(page *reply) (bool, error) {
		count += page.Count
		return count < limit, nil
	}); err != nil {
		return 0, err
	}
	return least(count, limit), nil
}

// Revision is a put or delete in a key's history.
type Revision struct {
	Change
	// Time is the second of the write, by the leader's clock. It is zero if the cluster no longer knows it.
	Time time.Time
	// Author is the name of the writer's access token, if the write had one.
	Author string
}

// History calls visit for the changes to a key, newest first, until that returns an error.
func (c *Client) History(ctx context.Context, key string, visit func(Revision) error) error {
	page, err := c.longestHistory(ctx, "/history?encoding=base64&"+options{}.query()+"&key="+encode(key))
	for ; err == nil; page, err = c.send(ctx, request{method: http.MethodGet, target: page.NextPath, readsPast: true}) {
		for _, item := range page.Items {
			moment, _ := time.Parse(time.RFC3339, item.Time)
			if err := visit(Revision{item.change(item.Version), moment, item.Token}); err != nil {
				return err
			}
		}
		if page.NextPath == "" {
			break
		}
	}
	return err
}

// longestHistory returns the first page of the node that reaches back furthest. The others reject a request for more.
func (c *Client) longestHistory(ctx context.Context, target string) (*reply, error) {
	page, err := c.send(ctx, request{method: http.MethodGet, target: target})
	for err == nil && page.Oldest > 0 {
		// A frozen node must not hold up for long a page that another has already sent.
		longer, err := c.send(ctx, request{
			method: http.MethodGet, target: target + "&oldest=" + decimal(page.Oldest-1), readsPast: true,
			timeout: least(c.timeout, 4*time.Second),
		})
		if errors.Is(err, ErrGone) || errors.Is(err, ErrUnavailable) || err == nil && longer.Oldest >= page.Oldest {
			break
		} else if err != nil {
			return nil, err
		}
		page = longer
	}
	return page, err
}
