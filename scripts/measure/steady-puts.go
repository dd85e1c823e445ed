// Sends puts of new keys at a fixed rate. Prints a line for each: when it was due, as Unix time, and its latency in ms.
//
//	steady-puts vikdb|etcd|file ADDRESS-OR-PATH RATE VALUE-BYTES SECONDS
//
// For a file, a put is an append and an fdatasync.
package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/clientv3"
)

// The most puts in progress. A put that waits for one of them counts that time too.
const clients int = 64

func main() {
	if len(os.Args) != 6 {
		log.Fatal("usage: steady-puts vikdb|etcd|file ADDRESS-OR-PATH RATE VALUE-BYTES SECONDS")
	}
	rate := must(strconv.Atoi(os.Args[3]))
	value := make([]byte, must(strconv.Atoi(os.Args[4])))
	rand.Read(value)
	put := connect(os.Args[1], os.Args[2], value)
	put("warm-up")
	latencies := make([]time.Duration, rate*must(strconv.Atoi(os.Args[5])))
	start := time.Now()
	due := func(number int) time.Time {
		return start.Add(time.Duration(number) * time.Second / time.Duration(rate))
	}
	places := make(chan bool, clients)
	var pending sync.WaitGroup
	for number := range latencies {
		sleepUntil(due(number))
		places <- true
		pending.Add(1)
		go func(number int) {
			defer pending.Done()
			put(fmt.Sprintf("%016x", rand.Uint64()))
			latencies[number] = time.Since(due(number))
			<-places
		}(number)
	}
	pending.Wait()
	for number, latency := range latencies {
		fmt.Printf("%.3f %.3f\n", float64(due(number).UnixMicro())/1e6, latency.Seconds()*1e3)
	}
}

// Go's own timers are up to a millisecond late.
func sleepUntil(end time.Time) {
	for time.Now().Before(end) {
		rest := syscall.NsecToTimespec(time.Until(end).Nanoseconds())
		_ = syscall.Nanosleep(&rest, nil)
	}
}

func connect(system, address string, value []byte) func(key string) {
	switch system {
	case "etcd":
		etcd, text := must(clientv3.New(clientv3.Config{Endpoints: []string{address}})), string(value)
		return func(key string) { must(etcd.Put(context.Background(), key, text)) }
	case "vikdb":
		client := http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients, WriteBufferSize: 32 << 10}}
		return func(key string) {
			response := must(client.Do(must(http.NewRequest("PUT", "http://"+address+"/raw/"+key, bytes.NewReader(value)))))
			defer response.Body.Close()
			if body := must(io.ReadAll(response.Body)); response.StatusCode != http.StatusOK {
				log.Fatalf("%s: %s", response.Status, body)
			}
		}
	case "file":
		file := must(os.Create(address))
		return func(string) {
			must(file.Write(value))
			must(0, syscall.Fdatasync(int(file.Fd())))
		}
	}
	log.Fatalf("expected vikdb, etcd or file, not %q", system)
	return nil
}

func must[Value any](value Value, err error) Value {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
