// The Go client as the shared scenarios see it. clients/python/tests/scenario_driver.py describes its commands.
//
//	driver TIMEOUT
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"vikdb"
)

var ctx context.Context = context.Background()

type driver struct {
	db            *vikdb.Client
	mirror        *vikdb.Mirror
	registrations []*vikdb.Registration
	calls         map[string]*backgroundCall
	recorder      *recorder
	// Sets of the locks that are held, and of the sums that the mirror has had.
	locks, sums sync.Map
}

func main() {
	timeout, err := time.ParseDuration(os.Args[1] + "s")
	if err != nil {
		log.Fatal(err)
	}
	d := &driver{calls: map[string]*backgroundCall{}}
	if d.db, err = vikdb.New(vikdb.Config{Timeout: timeout}); err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := append(strings.Fields(lines.Text()), "")
		var numbers []int
		for _, word := range words[2:] {
			number, _ := strconv.Atoi(word)
			numbers = append(numbers, number)
		}
		result, err := d.run(words[0], words[1], numbers)
		if err != nil {
			var failure *vikdb.Error
			result = "error " + code(err) + replayMark(errors.As(err, &failure) && failure.Replayed)
			log.Print(err)
		}
		fmt.Println(result)
	}
}

func code(err error) string {
	var failure *vikdb.Error
	if errors.As(err, &failure) {
		return failure.Code
	}
	return err.Error()
}

func replayMark(isReplayed bool) string { return map[bool]string{true: " replayed"}[isReplayed] }

func (d *driver) run(command, key string, numbers []int) (result any, err error) {
	seconds := func(position int) time.Duration { return time.Duration(numbers[position]) * time.Second }
	switch command {
	case "describe":
		return fmt.Sprintf("%v %+v %#v", d.db, d.db, d.db), nil
	case "increment":
		return d.db.Increment(ctx, key, 1)
	case "get":
		entry, err := d.db.Get(ctx, key)
		if errors.Is(err, vikdb.ErrKeyNotFound) {
			return "missing", nil
		}
		return string(entry.Value), err
	case "put":
		_, err = d.db.Put(ctx, key, make([]byte, numbers[0]))
	case "create":
		mark, own := "", vikdb.IdempotencyKey(key+strconv.Itoa(numbers[0]))
		_, err := d.db.Put(ctx, key, nil, vikdb.IfAbsent(), own, vikdb.OnReplay(func() { mark = replayMark(true) }))
		return "created" + mark, err
	case "create_in_transaction":
		txn := vikdb.Txn{If: []vikdb.Condition{vikdb.Absent(key)}, Then: []vikdb.Op{vikdb.OpPut(key, nil)}}
		result, err := d.db.Txn(ctx, txn, vikdb.IdempotencyKey(key+strconv.Itoa(numbers[0])))
		return map[bool]string{true: "then", false: "else"}[result.Succeeded] + replayMark(result.Replayed), err
	case "hurried_gets":
		return hurry(numbers[0], numbers[1], func(ctx context.Context) error {
			_, err := d.db.Get(ctx, key)
			return err
		}), nil
	case "crowded_gets":
		var successes atomic.Int64
		_ = together(numbers[1], func(int) error {
			count, _ := d.run("hurried_gets", key, []int{numbers[0], 3})
			successes.Add(int64(count.(int)))
			return nil
		})
		return successes.Load(), nil
	case "hurried_increments":
		return hurry(numbers[0], numbers[1], func(ctx context.Context) error {
			_, err := d.db.Increment(ctx, key, 1)
			return err
		}), nil
	case "begin":
		d.begin(strings.Split(key, ","))
	case "cancel":
		for _, text := range strings.Split(key, ",") {
			d.calls[text].cancel()
		}
	case "results":
		return d.results(strings.Split(key, ",")), nil
	case "record":
		d.recorder, err = startRecording(key, int64(numbers[0]), numbers[1], numbers[2])
	case "recorded_writes":
		return d.recorder.writes.Load(), nil
	case "save_record":
		err = d.recorder.save(key)
	case "get_at":
		entry, err := d.db.Get(ctx, key, vikdb.At(uint64(numbers[0])))
		return string(entry.Value), err
	case "history":
		count := 0
		err := d.db.History(ctx, key, func(vikdb.Revision) error { count++; return nil })
		return count, err
	case "scan":
		return d.scan(key)
	case "follow":
		return "ok", d.follow(key)
	case "sums":
		sums := keysOf[int](&d.sums)
		sort.Ints(sums)
		text, err := json.Marshal(append([]int{}, sums...))
		return string(text), err
	case "age":
		return d.mirror.Age().Seconds(), nil
	case "state":
		return d.state(), nil
	case "updates":
		return "ok", together(numbers[0], func(int) error { return d.update(key) })
	case "register":
		if registration, err := d.db.Register(ctx, key, []byte("here"), seconds(0)); err != nil {
			log.Printf("%s: %s", key, code(err))
		} else {
			d.registrations = append(d.registrations, registration)
		}
	case "hold":
		for number := 0; number < numbers[0]; number++ {
			go d.hold(key+strconv.Itoa(number), seconds(1))
		}
	case "lead":
		go func() { log.Print(d.db.Lead(ctx, key, vikdb.LockOptions{TTL: seconds(0)}, d.whileHeld)) }()
	case "held":
		return len(keysOf[*vikdb.Lock](&d.locks)), nil
	case "release":
		d.release()
	case "compute":
		return d.compute(key, numbers[0], seconds(1), seconds(2)), nil
	case "take_turn":
		return d.takeTurn(key)
	case "locks":
		err = repeat(numbers[0], func() error {
			lock, err := d.db.Lock(ctx, key, vikdb.LockOptions{})
			if err != nil {
				return err
			}
			return lock.Release()
		})
	case "gets":
		err = repeat(numbers[0], func() error {
			if _, err := d.db.Get(ctx, key); !errors.Is(err, vikdb.ErrKeyNotFound) {
				return err
			}
			return nil
		})
	default:
		log.Fatalf("unknown command %q", command)
	}
	return "ok", err
}

func (d *driver) scan(prefix string) (count int, err error) {
	err = d.db.Scan(ctx, vikdb.Range{Prefix: prefix, Snapshot: true}, func(entry vikdb.Entry) error {
		count++
		return together(4, func(int) error {
			_, err := d.db.Get(ctx, entry.Key)
			return err
		})
	})
	return count, err
}

func (d *driver) follow(prefix string) error {
	mirror, err := d.db.Mirror(ctx, prefix)
	if err != nil {
		return err
	}
	d.mirror = mirror
	go func() {
		for {
			entries, changed := mirror.Snapshot()
			sum := 0
			for _, entry := range entries {
				number, _ := strconv.Atoi(string(entry.Value))
				sum += number
			}
			d.sums.Store(sum, true)
			<-changed
		}
	}()
	return nil
}

func (d *driver) state() string {
	entries, _ := d.mirror.Snapshot()
	var pairs []string
	for key, entry := range entries {
		pairs = append(pairs, key+"="+string(entry.Value))
	}
	sort.Strings(pairs)
	return strings.Join(pairs, " ")
}

func (d *driver) update(key string) error {
	_, err := d.db.Update(ctx, key, func(entry vikdb.Entry) ([]byte, error) {
		if entry.Version == 0 {
			return []byte("1"), nil
		}
		number, err := strconv.Atoi(string(entry.Value))
		return []byte(strconv.Itoa(number + 1)), err
	})
	return err
}

func (d *driver) hold(name string, ttl time.Duration) {
	lock, err := d.db.Lock(ctx, name, vikdb.LockOptions{TTL: ttl})
	if err != nil {
		log.Print(err)
		return
	}
	_ = d.whileHeld(lock.Context(), lock)
	if errors.Is(lock.Err(), vikdb.ErrLost) {
		log.Print(lock.Release())
	}
}

func (d *driver) whileHeld(ctx context.Context, lock *vikdb.Lock) error {
	d.locks.Store(lock, true)
	<-ctx.Done()
	d.locks.Delete(lock)
	return nil
}

func (d *driver) release() {
	for _, registration := range d.registrations {
		_ = registration.Close()
	}
	d.registrations = nil
	locks := keysOf[*vikdb.Lock](&d.locks)
	if err := together(len(locks), func(number int) error { return locks[number].Release() }); err != nil {
		log.Print(err)
	}
}

func (d *driver) compute(prefix string, count int, ttl, duration time.Duration) int64 {
	end := time.Now().Add(duration)
	var kept atomic.Int64
	var taken sync.WaitGroup
	taken.Add(count)
	_ = together(count, func(number int) error {
		lock, err := d.db.Lock(ctx, prefix+strconv.Itoa(number), vikdb.LockOptions{TTL: ttl})
		taken.Done()
		if err != nil {
			return err
		}
		for taken.Wait(); time.Now().Before(end); {
		}
		if !errors.Is(lock.Release(), vikdb.ErrLost) {
			kept.Add(1)
		}
		return nil
	})
	return kept.Load()
}

// takeTurn counts under the lock "job". It fails if another holder's mark is in the directory.
func (d *driver) takeTurn(directory string) (int64, error) {
	lock, err := d.db.Lock(ctx, "job", vikdb.LockOptions{})
	if err != nil {
		return 0, err
	}
	defer lock.Release()
	mark := filepath.Join(directory, "held")
	if err := os.Mkdir(mark, 0o700); err != nil {
		return 0, err
	}
	defer os.Remove(mark)
	return d.db.Increment(ctx, "turns", 1)
}

func hurry(milliseconds, count int, call func(context.Context) error) (successes int) {
	for ; count > 0; count-- {
		ctx, cancel := context.WithTimeout(ctx, time.Duration(milliseconds)*time.Millisecond)
		if err := call(ctx); err == nil || errors.Is(err, vikdb.ErrKeyNotFound) {
			successes++
		}
		cancel()
	}
	return successes
}

func repeat(count int, work func() error) (err error) {
	for ; count > 0 && err == nil; count-- {
		err = work()
	}
	return err
}

// together returns one of the errors, once all work is done.
func together(count int, work func(number int) error) (failure error) {
	results := make(chan error)
	for number := 0; number < count; number++ {
		go func(number int) { results <- work(number) }(number)
	}
	for ; count > 0; count-- {
		if err := <-results; err != nil {
			failure = err
		}
	}
	return failure
}

func keysOf[Key any](set *sync.Map) (keys []Key) {
	set.Range(func(key, _ any) bool {
		keys = append(keys, key.(Key))
		return true
	})
	return keys
}
