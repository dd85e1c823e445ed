package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"strings"
	"sync/atomic"

	"vikdb"
)

// backgroundCall is one of the calls of the command "begin".
type backgroundCall struct {
	cancel context.CancelFunc
	result atomic.Value
}

func (d *driver) begin(texts []string) {
	// Starting a goroutine is slow under the race detector, and the calls must wait at the same time.
	start := make(chan struct{})
	defer close(start)
	for _, text := range texts {
		ctx, cancel := context.WithCancel(ctx)
		call := &backgroundCall{cancel: cancel}
		call.result.Store("pending")
		d.calls[text] = call
		go func(words []string) {
			// A call that has returned must not take its group with it.
			defer cancel()
			number, _ := strconv.Atoi(words[len(words)-1])
			<-start
			result, err := d.call(ctx, words[0], words[1], number)
			if err != nil {
				log.Print(err)
				result = describeFailure(ctx, err)
			}
			call.result.Store(fmt.Sprint(result))
		}(strings.Split(text, ":"))
	}
}

func (d *driver) results(texts []string) string {
	var results []string
	for _, text := range texts {
		results = append(results, d.calls[text].result.Load().(string))
	}
	return strings.Join(results, ",")
}

func (d *driver) call(ctx context.Context, name, key string, number int) (any, error) {
	switch name {
	case "get":
		entry, err := d.db.Get(ctx, key)
		if errors.Is(err, vikdb.ErrKeyNotFound) {
			return "missing", nil
		}
		return describeEntry(entry), err
	case "put":
		return d.db.Put(ctx, key, bytes.Repeat([]byte("x"), number))
	case "put_if":
		return d.db.Put(ctx, key, []byte("x"), vikdb.IfVersion(uint64(number)))
	case "delete":
		return d.db.Delete(ctx, key)
	case "add":
		result, err := d.db.Txn(ctx, vikdb.Txn{Then: []vikdb.Op{vikdb.OpIncrement(key, 1)}})
		return result.Version, err
	}
	return nil, fmt.Errorf("unknown call %q", name)
}

func describeEntry(entry vikdb.Entry) string {
	lifetime := "never"
	if entry.HasTTL {
		lifetime = strconv.Itoa(int(entry.ExpiresIn.Seconds()))
	}
	return fmt.Sprintf("%d %d=%.16s %d %s", entry.Version, len(entry.Value), entry.Value, entry.Lease, lifetime)
}

func describeFailure(ctx context.Context, err error) string {
	text := "error " + code(err)
	if ctx.Err() != nil {
		text = "cancelled"
	}
	if errors.Is(err, vikdb.ErrOutcomeUnknown) {
		text += " unknown"
	}
	return text
}
