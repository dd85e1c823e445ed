package vikdb

import (
	"context"
	"net/http"
	"time"
)

// Txn atomically runs Then if all conditions hold, and Else if not. Each operation sees the effects of earlier ones.
type Txn struct {
	If         []Condition
	Then, Else []Op
}

// TxnResult is what a transaction did.
type TxnResult struct {
	// Succeeded says whether all conditions held.
	Succeeded bool
	// Replayed says that this is the result of an earlier attempt with the same idempotency key.
	Replayed bool
	// Version is that of the keys that it wrote or, if it only read, of the state that it saw.
	Version uint64
	// Results has one element for each operation of the branch that ran.
	Results []OpResult
}

// OpResult is the result of one operation.
type OpResult struct {
	// Number is the counter after an increment, or how many keys a range delete removed.
	Number int64

	entry Entry
	err   error
}

// Entry returns what a get found, or ErrKeyNotFound. It fails with the code "omitted" if the results were too large,
// or if a retry was answered from the record of the first attempt, which keeps no values. Read the key again then.
func (r OpResult) Entry() (Entry, error) { return r.entry, r.err }

// Comparison is the operator of a condition.
type Comparison string

// The comparisons.
const (
	Equal    Comparison = "=="
	NotEqual Comparison = "!="
	Less     Comparison = "<"
	Greater  Comparison = ">"
)

// Condition is a test of one key.
type Condition struct{ fields conditionFields }

type conditionFields struct {
	Key    []byte     `json:"key"`
	Target string     `json:"target"`
	Op     Comparison `json:"op"`
	Value  any        `json:"value"`
}

// Exists holds if the key exists.
func Exists(key string) Condition { return VersionIs(key, NotEqual, 0) }

// Absent holds if the key does not exist.
func Absent(key string) Condition { return VersionIs(key, Equal, 0) }

// VersionIs compares the key's version, which is 0 for a missing key.
func VersionIs(key string, comparison Comparison, version uint64) Condition {
	return Condition{conditionFields{[]byte(key), "version", comparison, version}}
}

// NumberIs compares a counter, which is 0 for a missing key.
func NumberIs(key string, comparison Comparison, number int64) Condition {
	return Condition{conditionFields{[]byte(key), "number", comparison, number}}
}

// ValueIs compares bytes, so "9" is greater than "49". No comparison holds for a missing key.
func ValueIs(key string, comparison Comparison, value []byte) Condition {
	return Condition{conditionFields{[]byte(key), "value", comparison, clone(value)}}
}

// Op is a step of a transaction.
type Op struct {
	fields opFields
	err    error
}

type opFields struct {
	Op      string  `json:"op"`
	Key     []byte  `json:"key,omitempty"`
	Value   *[]byte `json:"value,omitempty"`
	Prefix  []byte  `json:"prefix,omitempty"`
	Start   []byte  `json:"start_key,omitempty"`
	End     []byte  `json:"end_key,omitempty"`
	By      *int64  `json:"by,omitempty"`
	Version *uint64 `json:"version,omitempty"`
	expiry
}

// OpGet reads a key.
func OpGet(key string) Op { return Op{fields: opFields{Op: "get", Key: []byte(key)}} }

// OpPut stores a value. It takes one of the options TTL, WithLease and KeepTTL.
func OpPut(key string, value []byte, opts ...Option) Op {
	o, err := collect(opts, "expiry")
	value = clone(value)
	return Op{opFields{Op: "put", Key: []byte(key), Value: &value, expiry: o.expiry}, err}
}

// OpDelete removes a key, if it exists.
func OpDelete(key string) Op { return Op{fields: opFields{Op: "delete", Key: []byte(key)}} }

// OpDeletePrefix removes the keys with a prefix. The transaction fails if its ranges have more than 1,000 keys.
func OpDeletePrefix(prefix string) Op {
	if prefix == "" {
		return Op{err: errEmptyPrefix()}
	}
	return Op{fields: opFields{Op: "delete_range", Prefix: []byte(prefix)}}
}

// OpDeleteRange removes the keys from start up to, but not including, end, within the limit of OpDeletePrefix.
func OpDeleteRange(start, end string) Op {
	if start == "" || end == "" {
		return Op{err: invalid("the bounds of a range to delete must not be empty")}
	}
	return Op{fields: opFields{Op: "delete_range", Start: []byte(start), End: []byte(end)}}
}

// OpIncrement adds to a counter, as Client.Increment does. It takes the option TTL.
func OpIncrement(key string, by int64, opts ...Option) Op {
	o, err := collect(opts, "TTL")
	return Op{opFields{Op: "increment", Key: []byte(key), By: &by, expiry: o.expiry}, err}
}

// OpTouch gives a key a new time to live, as Client.Touch does.
func OpTouch(key string, version uint64, ttl time.Duration) Op {
	return Op{opFields{Op: "touch", Key: []byte(key), Version: &version, expiry: expiry{TTL: seconds(ttl)}}, checkTTL(ttl)}
}

// Txn runs a transaction. A condition that does not hold is not an error: check the result's Succeeded. It takes the
// option IdempotencyKey.
func (c *Client) Txn(ctx context.Context, txn Txn, opts ...Option) (TxnResult, error) {
	o, err := collect(opts, "IdempotencyKey", "OnReplay")
	if err != nil {
		return TxnResult{}, err
	}
	return c.transact(ctx, txn, o)
}

func (c *Client) transact(ctx context.Context, txn Txn, o options) (TxnResult, error) {
	body := map[string][]any{}
	for _, condition := range txn.If {
		body["if"] = append(body["if"], condition.fields)
	}
	r := o.write(http.MethodPost, "/kv/txn", body)
	r.isWrite = false
	for name, branch := range map[string][]Op{"then": txn.Then, "else": txn.Else} {
		for _, op := range branch {
			if op.err != nil {
				return TxnResult{}, op.err
			}
			body[name] = append(body[name], op.fields)
			r.isWrite = r.isWrite || op.fields.Op != "get"
			if op.fields.Op != "put" && op.fields.Op != "delete" && op.fields.Op != "increment" {
				r.groupKind = nil
			}
		}
	}
	if !r.isWrite {
		r.groupKind = nil
	}
	if len(txn.Then) == 1 && len(txn.If)+len(txn.Else) == 0 {
		r.key = string(txn.Then[0].fields.Key)
	}
	if o.idempotencyKey != "" && !r.isWrite {
		return TxnResult{}, invalid("leave out IdempotencyKey: this transaction writes nothing")
	}
	reply, err := c.send(ctx, r)
	if err != nil {
		return TxnResult{}, err
	}
	result, branch := TxnResult{Succeeded: reply.Succeeded, Replayed: reply.Replayed, Version: reply.Version}, txn.Else
	if result.Succeeded {
		branch = txn.Then
	}
	if result.Version == 0 {
		result.Version = reply.Index
	}
	if len(reply.Results) != len(branch) {
		return TxnResult{}, &Error{Code: "unexpected_response", Message: "results are missing", MayBeApplied: r.isWrite}
	}
	for position, op := range branch {
		result.Results = append(result.Results, op.result(&reply.Results[position], r.isWrite))
	}
	return result, nil
}

func (op Op) result(fields *item, isWrite bool) OpResult {
	key := string(op.fields.Key)
	switch {
	case op.fields.Op != "get":
		return OpResult{Number: fields.Number + fields.Deleted, err: invalid("only the result of OpGet has an entry")}
	case fields.Omitted:
		message := "the transaction ran, but the result of this get was omitted: read the key again"
		return OpResult{err: &Error{Code: "omitted", Message: message, Key: key, MayBeApplied: isWrite}}
	case fields.Value == nil:
		return OpResult{err: &Error{Code: "key_not_found", Message: "the key does not exist", Key: key}}
	}
	return OpResult{entry: fields.entry(key)}
}
