package raftbench

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

func TestRoleIsReportedOnceWhenCaughtUp(t *testing.T) {
	var out strings.Builder
	n := &member{out: &out}
	f := func(s raft.Status, want string) {
		t.Helper()
		out.Reset()
		s.Leader, s.Last = raftPeer(1), 5
		if n.reportRole(s); out.String() != want {
			t.Fatalf("printed %q, want %q", out.String(), want)
		}
	}

	f(raft.Status{Applied: 4}, "")
	f(raft.Status{Applied: 5}, "follows\n")
	f(raft.Status{Applied: 5}, "")
	f(raft.Status{Applied: 4, Leads: true, Term: 2}, "") // a failover lasts until the first commit
	f(raft.Status{Applied: 5, Leads: true, Term: 2}, "leads 2\n")
	f(raft.Status{Applied: 5, Leads: true, Term: 2}, "")
}

func TestOnlyAKilledChildMayExit(t *testing.T) {
	for _, killed := range []bool{true, false} {
		c := &cluster{nodes: [3]*child{{killed: killed}}, output: make(chan output, 2)}
		c.output <- output{node: 0}
		c.output <- output{node: 2, line: "leads 7"}
		if got, err := c.await(t.Context(), "leads ", time.Hour); (err == nil) != killed || killed && got.line != "7" {
			t.Errorf("killed %t: %+v, %v", killed, got, err)
		}
	}
}

func TestMemberResumesItsLog(t *testing.T) {
	fs, last := storage.NewMemFS(1), raft.Index(0)
	for range 2 {
		d, err := storage.OpenDir(fs, "data", storage.DirOptions{Node: 1, Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
		n := &member{self: raftPeer(1)}
		if err == nil {
			err = n.open(d, 1, slog.New(slog.DiscardHandler), mem.Now{})
		}
		for i := 0; i < 100 && err == nil; i++ {
			n.driver.Tick()
			_, err = n.driver.Turn()
		}
		if err != nil {
			t.Fatal(err)
		}
		s := n.driver.Status()
		if s.Applied <= last || n.store.n.Load() == 0 {
			t.Fatalf("status %+v after entry %d, with %d syncs", s, last, n.store.n.Load())
		}
		fs, last = fs.Clone(), s.Applied
	}
}
