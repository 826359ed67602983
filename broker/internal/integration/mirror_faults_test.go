package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Records that were deleted before the topic was linked are no gap; later ones are.
func TestEmptyCopyNoticesDeletions(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		time.Sleep(time.Second)
		a.must(a.write("orders", "gone gone kept"))
		value(a.Trim(a.ctx, "orders", 0, 2))(a)
		b.Kill(1)
		b.Restart()
		b.must(b.ResumeMirror(b.ctx, "dr"))
		time.Sleep(6 * time.Second)
		b.fails(errors.New(b.status("dr").Error), "deleted offsets 0 to 1")
		b.drop("orders")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		b.settle("dr")
		b.holds("orders", "2:kept")
	})
}

// A leader dies when only some of a promotion's abort markers are in the log.
func TestInterruptedForkKeepsItsOffset(t *testing.T) {
	for markers := 1; markers <= 2; markers++ {
		twoSites(t, 1, func(a, b *site) {
			a.begin("one")
			a.begin("two")
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			b.must(b.PauseMirror(b.ctx, "dr"))
			replica, appended := b.Broker(1).Set().Replica(b.status("dr").Partitions[0].ID), make(chan error, 1)
			replica.AppendMirrored(replica.View().Epoch, forkMarkers(replica, markers), time.Second, func(err error) { appended <- err })
			b.must(<-appended)
			b.Kill(1)
			b.Restart()
			b.want("fork", value(b.PromoteMirror(b.ctx, "dr", true))(b).Partitions[0].End, 2)
			b.must(b.write("orders", "own"))
			b.holds("orders", "5:own")
		})
	}
}

// tier moves "orders" to the store, in segments of three records.
func (s *site) tier() {
	s.codec = wire.None
	s.must(s.AlterTopic(s.ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "tier", Value: "on"},
		{Key: "segment.bytes", Value: "4KiB"}, {Key: "max.batch.bytes", Value: "4KiB"}, {Key: "local.retention.bytes", Value: "1"}}}))
}

func (s *site) awaitUpload(end wire.Offset) {
	s.Await("the upload is committed", func() bool { return value(s.DescribeTier(s.ctx, "orders"))(s)[0].End >= end })
	time.Sleep(time.Second)
}

// submit sends a command to the controller, as another broker does.
func (s *site) submit(cmd coord.Command) error {
	return s.callPeer(&peer.CommandRequest{Command: coord.AppendCommand(nil, cmd)})
}

func (s *site) callPeer(req wire.Message) error { return s.askPeer(req, peer.NewResponse(req.API())) }

func (s *site) askPeer(req, resp wire.Message) error {
	return callAsPeer(s.Broker(int(s.Broker(1).Quorum().Leader.ID)), req, resp)
}

func TestUploadOvertakesFailback(t *testing.T) {
	twoSites(t, 3, func(a, _ *site) {
		a.must(a.write("orders", "x"))
		for _, fork := range []wire.Offset{0, 7} { // without a pointer, and with one
			time.Sleep(time.Second)
			image := a.Broker(1).Image()
			id := wire.PartitionID{Topic: image.Topic("orders").ID}
			cmd := coord.MirrorTopic{ID: id.Topic, Rewind: []wire.Offset{fork, 0}, If: []coord.Op{tier.Unchanged(image, id)}}
			a.tier()
			a.must(a.write("orders", strings.Repeat("stranded ", 6)))
			a.awaitUpload(fork + 1)
			a.fails(a.submit(cmd), "has changed")
		}
	})
}

// The store ends inside a transaction. The restored topic and a mirror of it must
// show none of that transaction, and everything after it.
func TestRestoreInsideTransaction(t *testing.T) {
	for _, end := range []func(*client.TxnProducer, context.Context) error{(*client.TxnProducer).Commit, (*client.TxnProducer).Abort} {
		twoSites(t, 1, func(a, b *site) {
			a.tier()
			a.must(a.begin("whole").Commit(a.ctx))
			cut := a.begin("cut")
			a.must(a.write("orders", "x x x x x"))
			value(cut.Produce(a.ctx, record("orders", "cut")))(a)
			a.must(end(cut, a.ctx))
			a.awaitUpload(7)
			a.Kill(1)
			_, _, err := b.RestoreTopic(b.ctx, "orders", client.RestoreOptions{})
			b.must(err)
			b.codec = wire.None
			b.must(b.write("orders", "y y y y"))
			b.awaitUpload(11)
			const want = "0:whole 3:x 4:x 5:x 6:x 8:y 9:y 10:y 11:y"
			b.holds("orders", want)
			c := newSite(b.t, b.Net, vfs.NewMemFS(2), "c", 1)
			c.must(c.CreateMirror(c.ctx, b.spec("dr")))
			c.settle("dr")
			c.holds("orders", want)
		})
	}
}

// Requests that check the source run beside the mirror, which is creating the same topics.
func TestRequestsWhileTopicsAreCreated(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		for round := range 10 {
			spec := a.spec(fmt.Sprint("dr", round))
			spec.Topics = []string{spec.Name + "-*"}
			for n := range 4 {
				a.create(fmt.Sprint(spec.Name, "-", n), 1)
			}
			b.must(b.CreateMirror(b.ctx, spec))
			if round%2 == 0 {
				b.must(b.UpdateMirror(b.ctx, spec, round%4 == 0))
			}
			b.want("promoted partitions", len(value(b.PromoteMirror(b.ctx, spec.Name, false))(b).Partitions), 4)
		}
	})
}
