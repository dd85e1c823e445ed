//go:build linux

// Package vikdbtest starts real nodes for a test, from the program vikdb on PATH.
package vikdbtest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"vikdb"
)

// Generous, because a machine that runs tests may be busy.
const patience time.Duration = time.Minute

// Cluster is nodes on loopback that end with their test. Call its methods from the goroutine of that test.
type Cluster struct {
	Nodes []*Node
	t     testing.TB
}

// Node is one process.
type Node struct {
	URL string

	t         testing.TB
	arguments []string
	log       string
	process   *os.Process
	exited    chan struct{}
	isFrozen  bool
}

// Start returns size nodes with these additional flags, once they have a leader. A single node runs standalone.
//
// During the test the VIKDB_* variables lead to these nodes, so that a new client with an empty Config cannot reach a
// real cluster. As with t.Setenv, the test cannot be parallel, but its subtests can.
func Start(t testing.TB, size int, flags ...string) *Cluster {
	t.Helper()
	if size < 1 {
		t.Fatalf("a cluster needs at least one node, not %d", size)
	}
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "VIKDB_") {
			t.Setenv(name, "")
			os.Unsetenv(name)
		}
	}
	c, directory, peers := &Cluster{t: t}, t.TempDir(), make([]string, size)
	for number := range peers {
		peers[number] = reserveAddress(t)
	}
	for number, peer := range peers {
		name, address := "node"+strconv.Itoa(number+1), reserveAddress(t)
		arguments := []string{"-addr", address, "-data-dir", filepath.Join(directory, name)}
		if _, port, _ := strings.Cut(peer, ":"); size > 1 {
			arguments = append(arguments, "-node-id", name, "-cluster", strings.Join(peers, ","))
			arguments = append(arguments, "-replication-port", port)
		}
		node := &Node{
			URL: "http://" + address, t: t, arguments: append(arguments, flags...),
			log: filepath.Join(directory, name+".log"),
		}
		t.Cleanup(node.Kill)
		node.Start()
		c.Nodes = append(c.Nodes, node)
	}
	t.Setenv("VIKDB_ENDPOINTS", strings.Join(c.Endpoints(), ","))
	c.Leader()
	return c
}

// reserveAddress binds a socket that never listens. A node can share its port, but no other socket is assigned it.
func reserveAddress(t testing.TB) string {
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	check(t, err)
	t.Cleanup(func() { syscall.Close(socket) })
	check(t, syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	check(t, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	address, err := syscall.Getsockname(socket)
	check(t, err)
	return "127.0.0.1:" + strconv.Itoa(address.(*syscall.SockaddrInet4).Port)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Endpoints are the nodes' URLs.
func (c *Cluster) Endpoints() (urls []string) {
	for _, node := range c.Nodes {
		urls = append(urls, node.URL)
	}
	return urls
}

// Client returns a new client, which is closed with the test.
func (c *Cluster) Client() *vikdb.Client {
	c.t.Helper()
	db, err := vikdb.New(vikdb.Config{Endpoints: c.Endpoints()})
	check(c.t, err)
	c.t.Cleanup(func() { db.Close() })
	return db
}

// Leader waits until all running nodes are ready and one of them leads, and returns that one.
func (c *Cluster) Leader() *Node {
	c.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		leader, err := c.findLeader()
		if err == nil {
			return leader
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("the cluster is not ready after %v: %v", patience, err)
		}
	}
}

func (c *Cluster) findLeader() (*Node, error) {
	var leaders []*Node
	for _, node := range c.Nodes {
		if node.process == nil || node.isFrozen {
			continue
		}
		node.failIfExited()
		var health struct{ Role string }
		if _, err := node.get("/readyz"); err != nil {
			return nil, err
		}
		if body, err := node.get("/health"); err != nil {
			return nil, err
		} else if len(c.Nodes) == 1 || json.Unmarshal(body, &health) == nil && health.Role == "leader" {
			leaders = append(leaders, node)
		}
	}
	if len(leaders) != 1 {
		return nil, fmt.Errorf("%d nodes lead", len(leaders))
	}
	return leaders[0], nil
}

func (n *Node) get(path string) ([]byte, error) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * time.Second}
	response, err := client.Get(n.URL + path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s%s: %s", n.URL, path, body)
	}
	return body, err
}

func (n *Node) failIfExited() {
	select {
	case <-n.exited:
		text, _ := os.ReadFile(n.log)
		n.t.Fatalf("the node at %s has exited:\n%s", n.URL, text)
	default:
	}
}

// Start starts the node with the data that it had, unless it has a process.
func (n *Node) Start() {
	n.t.Helper()
	if n.process != nil {
		return
	}
	log, err := os.OpenFile(n.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	check(n.t, err)
	defer log.Close()
	command := exec.Command("vikdb", n.arguments...)
	command.Stdout, command.Stderr, command.Env = log, log, []string{}
	// A test that times out or panics may end without its cleanup.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		n.t.Fatalf("%v: install the VikDB server, and put it on PATH", err)
	}
	exited := make(chan struct{})
	n.process, n.exited = command.Process, exited
	go func() {
		defer close(exited)
		_ = command.Wait()
	}()
}

// Kill ends the node without warning, so that connections to it are refused.
func (n *Node) Kill() {
	if n.process != nil {
		_ = n.process.Kill()
		<-n.exited
	}
	n.process, n.isFrozen = nil, false
}

// Freeze suspends the node, so that it accepts connections but never responds.
func (n *Node) Freeze() { n.t.Helper(); n.signal(syscall.SIGSTOP) }

// Thaw lets a frozen node continue.
func (n *Node) Thaw() { n.t.Helper(); n.signal(syscall.SIGCONT) }

func (n *Node) signal(signal syscall.Signal) {
	n.t.Helper()
	if n.process == nil {
		n.t.Fatalf("the node at %s was killed: start it first", n.URL)
	}
	check(n.t, n.process.Signal(signal))
	n.isFrozen = signal == syscall.SIGSTOP
}
