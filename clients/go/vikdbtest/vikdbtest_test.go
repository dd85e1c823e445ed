//go:build linux

package vikdbtest_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"vikdb"
	"vikdb/vikdbtest"
)

func TestACounterSurvivesTheFailuresOfItsLeaders(t *testing.T) {
	cluster := vikdbtest.Start(t, 3)
	db, err := vikdb.New(vikdb.Config{Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	expectVisits := func(wanted int64) {
		if visits, err := db.Increment(context.Background(), "visits", 1); visits != wanted {
			t.Fatalf("got %d visits and the error %v, wanted %d", visits, err, wanted)
		}
	}
	frozen := cluster.Leader()
	frozen.Freeze()
	expectVisits(1)
	if cluster.Leader() == frozen {
		t.Fatal("a frozen node leads")
	}
	frozen.Thaw()
	killed := cluster.Leader()
	killed.Kill()
	expectVisits(2)
	killed.Start()
	cluster.Leader().Kill()
	expectVisits(3)
}

func TestNodesIgnoreTheEnvironmentAndEndWithTheirTest(t *testing.T) {
	t.Setenv("VIKDB_TLS_CA_FILE", "/nonexistent")
	var url string
	t.Run("inner", func(t *testing.T) {
		cluster := vikdbtest.Start(t, 1)
		url = cluster.Nodes[0].URL
		cluster.Client()
	})
	if connection, err := net.Dial("tcp", strings.TrimPrefix(url, "http://")); err == nil {
		connection.Close()
		t.Fatal("the node has outlived its test")
	}
}
