package vikdb

import (
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"time"
)

// Entry is a key with its value.
type Entry struct {
	Key   string
	Value []byte
	// Version is that of the write that stored the value, and 0 for a missing key. Versions grow with every write.
	Version uint64
	// Lease is the id of the key's lease, or 0.
	Lease uint64
	// HasTTL says whether the key has a time to live, and ExpiresIn how much of it was left when it was read.
	HasTTL    bool
	ExpiresIn time.Duration
}

func (i *item) entry(key string) Entry {
	entry := Entry{Key: key, Value: i.Value, Version: i.Version, Lease: i.Lease}
	if i.ExpiresIn != nil {
		entry.HasTTL, entry.ExpiresIn = true, time.Duration(*i.ExpiresIn)*time.Second
	}
	return entry
}

func (e Entry) isPermanent() bool { return e.Version != 0 && e.Lease == 0 && !e.HasTTL }

// Get reads a key, or fails with ErrKeyNotFound. It takes the options At and Stale.
func (c *Client) Get(ctx context.Context, key string, opts ...Option) (Entry, error) {
	o, err := collect(opts, "At", "Stale")
	if err != nil {
		return Entry{}, err
	}
	reply, err := c.sendForKey(ctx, key, request{
		method: http.MethodGet, target: "?" + o.query(), readsPast: o.at != "", groupKind: o.groupedAs(groupedGets),
	})
	if err != nil {
		return Entry{}, err
	}
	return reply.entry(key), nil
}

// find is Get, with an entry of version 0 for a missing key.
func (c *Client) find(ctx context.Context, key string, opts ...Option) (Entry, error) {
	entry, err := c.Get(ctx, key, opts...)
	if errors.Is(err, ErrKeyNotFound) {
		return Entry{Key: key}, nil
	}
	return entry, err
}

// Put stores a value, and returns the key's new version. It takes one of TTL, WithLease and KeepTTL, one of IfVersion,
// IfAbsent and IfExists, and IdempotencyKey.
func (c *Client) Put(ctx context.Context, key string, value []byte, opts ...Option) (uint64, error) {
	o, err := collect(opts, "expiry", "condition", "IdempotencyKey", "OnReplay")
	if err != nil {
		return 0, err
	}
	body := struct {
		Value []byte `json:"value"`
		expiry
	}{notNil(value), o.expiry}
	return versionOf(c.sendForKey(ctx, key, o.write(http.MethodPut, "", body)))
}

// PutMany stores up to 1,000 keys atomically, and returns the version that they all get. It costs the nodes less than
// a transaction does. It takes the options TTL and IdempotencyKey.
func (c *Client) PutMany(ctx context.Context, pairs []Pair, opts ...Option) (uint64, error) {
	o, err := collect(opts, "TTL", "IdempotencyKey", "OnReplay")
	if err != nil {
		return 0, err
	}
	if len(pairs) == 0 {
		return 0, invalid("there are no keys to store")
	}
	body := struct {
		Keys   [][]byte `json:"keys"`
		Values [][]byte `json:"values"`
		expiry
	}{expiry: o.expiry}
	for _, pair := range pairs {
		body.Keys, body.Values = append(body.Keys, notNil([]byte(pair.Key))), append(body.Values, notNil(pair.Value))
	}
	o.isUngrouped = true
	return versionOf(c.send(ctx, o.write(http.MethodPost, "/kv/batch", body)))
}

// Pair is a key and a value for PutMany.
type Pair struct {
	Key   string
	Value []byte
}

// Update replaces a key's value with the result of change, without overwriting anyone else's write, and returns the
// new entry. The key keeps its TTL or lease. If change returns an error, Update returns that and writes nothing.
//
// For a missing key, change gets an entry of version 0. If someone else writes first, it is called again, so it must
// have no side effects. After Config.Timeout of such conflicts, Update fails with ErrConditionFailed.
func (c *Client) Update(ctx context.Context, key string, change func(Entry) ([]byte, error)) (Entry, error) {
	deadline := time.Now().Add(c.timeout)
	for pauses := (backoff{}); ; {
		entry, err := c.find(ctx, key)
		if err != nil {
			return Entry{}, err
		}
		if entry.Value, err = change(entry); err != nil {
			return Entry{}, err
		}
		opts := []Option{IfVersion(entry.Version)}
		if entry.Version != 0 {
			opts = append(opts, KeepTTL())
		}
		if entry.Version, err = c.Put(ctx, key, entry.Value, opts...); err == nil {
			return entry, nil
		}
		if !errors.Is(err, ErrConditionFailed) || errors.Is(err, ErrOutcomeUnknown) || time.Now().After(deadline) {
			return Entry{}, err
		}
		// Writers that collided must not all return together.
		sleep(ctx, jitter(pauses.next()/4))
	}
}

// Delete removes a key, even a missing one, and returns the deletion's version. It takes a condition and
// IdempotencyKey, as Put does.
func (c *Client) Delete(ctx context.Context, key string, opts ...Option) (uint64, error) {
	o, err := collect(opts, "condition", "IdempotencyKey", "OnReplay")
	if err != nil {
		return 0, err
	}
	return versionOf(c.sendForKey(ctx, key, o.write(http.MethodDelete, "", nil)))
}

// DeletePrefix removes the keys with a prefix, in atomic steps of 1,000. It returns their number, also after an error.
func (c *Client) DeletePrefix(ctx context.Context, prefix string) (int64, error) {
	if prefix == "" {
		return 0, errEmptyPrefix()
	}
	var count int64
	for target := "/kv/range?encoding=base64&prefix=" + encode(prefix); target != ""; {
		step, err := c.send(ctx, request{method: http.MethodDelete, target: target, isWrite: true})
		if err != nil {
			var failure *Error
			if count > 0 && errors.As(err, &failure) {
				failure.MayBeApplied = true
			}
			return count, err
		}
		count, target = count+step.Deleted, step.NextPath
	}
	return count, nil
}

func errEmptyPrefix() error {
	return invalid("the prefix must not be empty, because that would delete every key")
}

// Increment adds to a decimal counter, and returns the sum. A missing key counts as 0, and only then does the option
// TTL apply. It also takes IdempotencyKey.
func (c *Client) Increment(ctx context.Context, key string, by int64, opts ...Option) (int64, error) {
	o, err := collect(opts, "TTL", "IdempotencyKey", "OnReplay")
	if err != nil {
		return 0, err
	}
	operation := OpIncrement(key, by)
	operation.fields.expiry = o.expiry
	result, err := c.transact(ctx, Txn{Then: []Op{operation}}, o)
	if err != nil {
		return 0, err
	}
	return result.Results[0].Number, nil
}

// Touch gives a key a new time to live if it still has this version. Its value and version stay, and watchers see
// nothing. It fails with ErrKeyNotFound or ErrConditionFailed otherwise, and with ErrConflict if the key has a lease.
func (c *Client) Touch(ctx context.Context, key string, version uint64, ttl time.Duration) error {
	_, err := c.Txn(ctx, Txn{Then: []Op{OpTouch(key, version, ttl)}})
	return err
}

func (o options) write(method, target string, body any) request {
	return request{
		method: method, target: target, body: body, header: o.header, isWrite: true, idempotencyKey: o.idempotencyKey,
		onReplay: o.onReplay, groupKind: o.groupedAs(groupedWrites),
	}
}

// sendForKey puts the key's path before the request's target. Base64 keeps it intact through any proxy.
func (c *Client) sendForKey(ctx context.Context, key string, r request) (*reply, error) {
	if key == "" {
		return nil, invalid("the key must not be empty")
	}
	r.key, r.target = key, "/kv/"+encode(key)+r.target
	return c.send(ctx, r)
}

func versionOf(reply *reply, err error) (uint64, error) {
	if err != nil {
		return 0, err
	}
	return reply.Version, nil
}

// encode keeps the padding, without which some keys would spell the name of a route, such as "txn".
func encode(key string) string { return base64.URLEncoding.EncodeToString([]byte(key)) }

// clone is for a caller's slice that outlives the call. The result is never nil.
func clone(bytes []byte) []byte { return append([]byte{}, bytes...) }

// notNil keeps encoding/json from writing null, which would mean that the field is left out.
func notNil(bytes []byte) []byte {
	if bytes == nil {
		return []byte{}
	}
	return bytes
}
