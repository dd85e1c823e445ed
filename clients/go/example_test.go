package vikdb_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"

	"vikdb"
)

var ctx = context.Background()

// must keeps the examples short. A real program handles its errors.
func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func ExampleClient_Put() {
	db := must(vikdb.New(vikdb.Config{}))
	defer db.Close()

	version := must(db.Put(ctx, "color", []byte("blue")))
	must(db.Put(ctx, "color", []byte("green"), vikdb.IfVersion(version)))
	_, err := db.Put(ctx, "color", []byte("red"), vikdb.IfVersion(version))
	fmt.Println(errors.Is(err, vikdb.ErrConditionFailed), string(must(db.Get(ctx, "color")).Value))
	// Output: true green
}

func ExampleClient_Update() {
	db := must(vikdb.New(vikdb.Config{}))
	defer db.Close()

	double := func(entry vikdb.Entry) ([]byte, error) {
		number, err := strconv.Atoi(string(entry.Value))
		return []byte(strconv.Itoa(2 * number)), err
	}
	must(db.Put(ctx, "size", []byte("41")))
	fmt.Println(string(must(db.Update(ctx, "size", double)).Value))

	must(db.Put(ctx, "size", []byte("large")))
	_, err := db.Update(ctx, "size", double)
	fmt.Println(errors.Is(err, strconv.ErrSyntax), string(must(db.Get(ctx, "size")).Value))
	// Output:
	// 82
	// true large
}

// Allows two requests an hour. The TTL applies only when the counter is created.
func ExampleClient_Increment_rateLimiter() {
	db := must(vikdb.New(vikdb.Config{}))
	defer db.Close()

	for request := 0; request < 3; request++ {
		fmt.Println(must(db.Increment(ctx, "limits/alice", 1, vikdb.TTL(time.Hour))) <= 2)
	}
	// Output:
	// true
	// true
	// false
}

// A worker claims a job under its lease, so the job returns to the queue if the worker dies.
func ExampleClient_Txn_jobQueue() {
	db := must(vikdb.New(vikdb.Config{}))
	defer db.Close()
	must(db.PutMany(ctx, []vikdb.Pair{{Key: "jobs/1", Value: []byte("resize")}, {Key: "jobs/2", Value: []byte("mail")}}))

	lease := must(db.NewLease(ctx, time.Minute))
	defer lease.Release()
	for _, job := range must(db.List(ctx, vikdb.Range{Prefix: "jobs/"})) {
		claim := "claims/" + job.Key
		claimed := must(db.Txn(ctx, vikdb.Txn{
			If:   []vikdb.Condition{vikdb.VersionIs(job.Key, vikdb.Equal, job.Version), vikdb.Absent(claim)},
			Then: []vikdb.Op{vikdb.OpPut(claim, nil, vikdb.WithLease(lease.ID()))},
		}))
		if !claimed.Succeeded {
			continue
		}
		fmt.Printf("%s\n", job.Value)
		if string(job.Value) == "mail" {
			must(db.Put(ctx, job.Key, []byte("mail again")))
		}
		// A job that was stored again during the work stays in the queue.
		isClaimed := vikdb.VersionIs(claim, vikdb.Equal, claimed.Version)
		done := must(db.Txn(ctx, vikdb.Txn{
			If:   []vikdb.Condition{isClaimed, vikdb.VersionIs(job.Key, vikdb.Equal, job.Version)},
			Then: []vikdb.Op{vikdb.OpDelete(job.Key), vikdb.OpDelete(claim)},
		}))
		if !done.Succeeded {
			must(db.Txn(ctx, vikdb.Txn{If: []vikdb.Condition{isClaimed}, Then: []vikdb.Op{vikdb.OpDelete(claim)}}))
		}
	}
	fmt.Println(must(db.Count(ctx, vikdb.Range{Prefix: "jobs/"})), "left")
	// Output:
	// resize
	// mail
	// 1 left
}

func ExampleClient_WatchPrefix() {
	db := must(vikdb.New(vikdb.Config{}))
	defer db.Close()
	version := must(db.Put(ctx, "orders/7", []byte("new")))
	must(db.Delete(ctx, "orders/7"))

	enough := errors.New("enough")
	options := vikdb.WatchOptions{After: &vikdb.Position{Version: version}}
	err := db.WatchPrefix(ctx, "orders/", options, func(event vikdb.Event) error {
		fmt.Println(event.Changes[0].Key, event.Changes[0].IsDelete)
		return enough
	})
	fmt.Println(err)
	// Output:
	// orders/7 true
	// enough
}

// A service registers itself, and another follows the list of services.
func ExampleClient_Mirror() {
	db := must(vikdb.New(vikdb.Config{}))
	defer db.Close()
	services := must(db.Mirror(ctx, "services/"))
	defer services.Close()
	_, changed := services.Snapshot()

	registration := must(db.Register(ctx, "services/web-1", []byte("10.0.0.7:80"), time.Minute))
	defer registration.Close()

	<-changed
	entries, _ := services.Snapshot()
	fmt.Printf("%s\n", entries["services/web-1"].Value)
	// Output: 10.0.0.7:80
}

func ExampleClient_Lead() {
	db := must(vikdb.New(vikdb.Config{}))
	defer db.Close()

	err := db.Lead(ctx, "scheduler", vikdb.LockOptions{}, func(ctx context.Context, lock *vikdb.Lock) error {
		// The condition keeps a former leader from writing, however long it was paused.
		result, err := db.Txn(ctx, vikdb.Txn{
			If:   []vikdb.Condition{lock.IsHeld()},
			Then: []vikdb.Op{vikdb.OpPut("schedule", []byte("hourly"))},
		})
		fmt.Println(result.Succeeded)
		return err
	})
	fmt.Println(err)
	// Output:
	// true
	// <nil>
}
