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
