package repl

import (
	"testing"

	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/wire"
)

func TestBoundAfterAWriteFailure(t *testing.T) {
	logtest.Want(t, "not flushed", (&View{Committed: 5, Flushed: 3, Err: wire.CodeOffline, Reads: true}).Bound(), 3)
	logtest.Want(t, "not committed", (&View{Committed: 3, Flushed: 5, Err: wire.CodeOffline, Reads: true}).Bound(), 3)
}

func TestFinalView(t *testing.T) {
	v := View{Leading: true, Epoch: 2, Stable: 5, Committed: 5, End: 5, sealed: true}
	logtest.Want(t, "final", v.Final(), true)
	v.Stable = 4
	logtest.Want(t, "with an open transaction", v.Final(), false)
	v.Stable, v.contested = 5, true
	logtest.Want(t, "while another replica may have more", v.Final(), false)
	logtest.Want(t, "may lack records of its own epoch", v.MayLack(2), false)
}

func TestViewFollowsEachChange(t *testing.T) {
	c := newTxnCluster(t)
	c.writeTxn(1, 0, Write{DeferFlush: true})
	c.want("stable offset, high watermark", []any{c.view(1).Stable, c.view(1).Committed}, "[1 2]")

	c = newCluster(t, Settings{})
	c.isolate(3)
	c.elect(1, 2, 3)
	c.run(0)
	c.want("epoch of an idle follower", c.view(3).Epoch, 1)
}

func TestLeaderLacksNoRecordsThatAFailbackVoided(t *testing.T) {
	c := newCluster(t, Settings{})
	c.isolate(1)
	c.rewind(0, 1)
	c.want("may lack", c.view(1).MayLack(0), false)
}
