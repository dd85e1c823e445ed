// Sends puts or linearizable gets through the Go client of VikDB or of etcd, in a closed loop, and prints the same JSON
// as wrk does in load.py. The keys are those of load.py too. All goroutines share one client.
//
//	go-client vikdb|etcd HOST:PORT put|get GOROUTINES KEYS SECONDS
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"sort"
	"strconv"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"vikdb"
)

const valueBytes int = 256

// How long the requests that are pending at the end may take.
const gracePeriod time.Duration = 10 * time.Second

type request func(ctx context.Context, key string) error

func main() {
	if len(os.Args) != 7 {
		log.Fatal("usage: go-client vikdb|etcd HOST:PORT put|get GOROUTINES KEYS SECONDS")
	}
	keys := make([]string, positive(os.Args[5]))
	for number := range keys {
		keys[number] = fmt.Sprintf("key%06d", number)
	}
	value := make([]byte, valueBytes)
	if _, err := rand.Read(value); err != nil {
		log.Fatal(err)
	}
	connect := map[string]func(string, []byte) map[string]request{"vikdb": vikdbRequests, "etcd": etcdRequests}
	send := connect[os.Args[1]](os.Args[2], value)[os.Args[3]]
	start := time.Now()
	end := start.Add(time.Duration(positive(os.Args[6])) * time.Second)
	latencies := run(send, positive(os.Args[4]), keys, end)
	elapsed := time.Since(start)
	sort.Slice(latencies, func(one, other int) bool { return latencies[one] < latencies[other] })
	report := map[string]int64{
		"requests": int64(len(latencies)), "us": elapsed.Microseconds(), "failed": 0,
		"p50": latencies[len(latencies)/2].Microseconds(), "p99": latencies[len(latencies)*99/100].Microseconds(),
	}
	if err := json.NewEncoder(os.Stdout).Encode(report); err != nil {
		log.Fatal(err)
	}
}

func vikdbRequests(address string, value []byte) map[string]request {
	db, err := vikdb.New(vikdb.Config{Endpoints: []string{address}})
	if err != nil {
		log.Fatal(err)
	}
	return map[string]request{
		"put": func(ctx context.Context, key string) error {
			_, err := db.Put(ctx, key, value)
			return err
		},
		"get": func(ctx context.Context, key string) error {
			_, err := db.Get(ctx, key)
			return err
		},
	}
}

func etcdRequests(address string, value []byte) map[string]request {
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{address}})
	if err != nil {
		log.Fatal(err)
	}
	text := string(value)
	return map[string]request{
		"put": func(ctx context.Context, key string) error {
			_, err := etcd.Put(ctx, key, text)
			return err
		},
		"get": func(ctx context.Context, key string) error {
			response, err := etcd.Get(ctx, key)
			if err == nil && len(response.Kvs) == 0 {
				return errors.New(key + " is missing")
			}
			return err
		},
	}
}

// Uses the keys in order, and returns the latency of every request. A failed request ends the program.
func run(send request, clients int, keys []string, end time.Time) []time.Duration {
	ctx, cancel := context.WithDeadline(context.Background(), end.Add(gracePeriod))
	defer cancel()
	var turn int64
	results := make(chan []time.Duration)
	for client := 0; client < clients; client++ {
		go func() {
			var latencies []time.Duration
			for start := time.Now(); start.Before(end); start = time.Now() {
				if err := send(ctx, keys[(atomic.AddInt64(&turn, 1)-1)%int64(len(keys))]); err != nil {
					log.Fatal(err)
				}
				latencies = append(latencies, time.Since(start))
			}
			results <- latencies
		}()
	}
	var all []time.Duration
	for client := 0; client < clients; client++ {
		all = append(all, <-results...)
	}
	return all
}

func positive(text string) int {
	number, err := strconv.Atoi(text)
	if err != nil || number < 1 {
		log.Fatalf("expected a positive number, not %q", text)
	}
	return number
}
