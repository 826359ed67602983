package repl

import (
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestMirroredAppendWaitsForTheISR(t *testing.T) {
	source := newCluster(t, Settings{})
	source.write(1, acksAll, 1)
	c := newCluster(t, Settings{Mirrored: true})
	mirror := func(epoch wire.Epoch) *outcome {
		o := &outcome{"waiting"}
		c.nodes[1].p.AppendMirrored(epoch, source.read(1, 0, 1), time.Minute, func(err error) { o.set(0, err) })
		c.run(0)
		return o
	}
	c.want("in another epoch", mirror(1), "NOT_LEADER")
	c.nodes[1].fs.Fail("write:.log", 1, syscall.ENOSPC)
	c.want("on a full disk", mirror(0), "DISK_FULL")
	c.isolate(3)
	o := mirror(0)
	c.want("without a follower", o, "waiting")
	trim := c.trim(1)
	c.run(0)
	c.want("trim above the high watermark", trim, "OUT_OF_RANGE")
	c.converge()
	c.want("with it", o, 0)
}

func TestSealedLogOmitsAbortsThatEndNothing(t *testing.T) {
	c := newCluster(t, Settings{})
	seal := func(on bool) {
		for _, n := range c.nodes[1:] {
			n.p.Configure(Settings{Sealed: on})
		}
	}
	abort := func(number int64) *outcome {
		defer c.run(0)
		return c.submit(1, Write{Acks: acksAll, Batch: wire.Marker{Producer: wire.FirstTxnProducer, Number: number}.Batch(testID, at(0).Wall)})
	}
	c.want("write", c.writeTxn(1, 0, Write{}), 0)
	seal(true)
	c.want("abort of an open transaction", abort(1), 1)
	for number := int64(2); number < 10; number++ {
		c.want("write while sealed", c.writeTxn(number, 1, Write{}), "READ_ONLY")
		abort(number)
	}
	c.want("end", c.view(1).End, 2)

	seal(false)
	c.want("late write of an aborted transaction", c.writeTxn(9, 1, Write{}), "INVALID_TXN_STATE")
	c.want("next transaction", c.writeTxn(10, 1, Write{}), 2)
}

func TestSealedLogKeepsMarkersThatMatter(t *testing.T) {
	c := newCluster(t, Settings{})
	mark := func(number int64, commit bool) *outcome {
		defer c.run(0)
		return c.submit(1, Write{Acks: acksAll, Batch: wire.Marker{Producer: wire.FirstTxnProducer, Number: number, Commit: commit}.Batch(testID, at(0).Wall)})
	}
	c.want("write", c.writeTxn(1, 0, Write{}), 0)
	c.nodes[1].p.Configure(Settings{Sealed: true})
	c.isolate(3)
	c.want("abort without a follower", mark(1, false), "waiting")
	c.want("its retry, while a new leader could lack the marker", mark(1, false), "waiting")
	c.converge()
	end := c.view(1).End
	mark(2, true)
	c.want("end after a commit", c.view(1).End, end+1)
}
