package integration

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func (s *site) reverse(promoted *site, groups ...string) {
	s.t.Helper()
	back := promoted.spec("back")
	back.Failback, back.Groups = true, groups
	s.must(s.CreateMirror(s.ctx, back))
	s.settle("back")
}

func TestFailbackEndsOpenTransactionsFirst(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		value(b.PromoteMirror(b.ctx, "dr", true))(b)
		a.create("other", 1)
		unrelated := value(a.NewTxnProducer(a.ctx, "unrelated", client.TxnOptions{}))(a)
		defer unrelated.Close()
		a.must(unrelated.Begin())
		value(unrelated.Produce(a.ctx, record("other", "kept")))(a)
		a.begin("stranded")
		a.reverse(b)
		a.want("open transactions", len(value(a.ListTxns(a.ctx, true))(a)), 1)
		a.must(unrelated.Commit(a.ctx))
	})
}

func TestOffsetsReturnAtAFailback(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		commit := func(s *site, group string, partition int32, offset wire.Offset) {
			at := client.TopicPartition{Topic: "orders", Partition: partition}
			s.must(s.SetGroupOffsets(s.ctx, group, client.GroupOffset{TopicPartition: at, Offset: offset}))
		}
		a.must(a.write("orders", "one two three"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		value(b.PromoteMirror(b.ctx, "dr", true))(b)
		a.must(a.write("orders", "void void void"))
		commit(a, "local-ahead", 0, 6)
		commit(a, "local-behind", 0, 2)
		commit(a, "pay-uncopied", 0, 2)
		commit(b, "pay-uncopied", 1, 0)
		commit(a, "pay-forward", 0, 6)
		commit(b, "pay-forward", 0, 5)
		commit(b, "pay-ghost", 0, 1)
		b.must(b.write("orders", "new new new new"))

		// The member dies with the site, and its session outlasts the failback.
		c := value(client.New(client.Options{Servers: a.addrs, Dialer: a.Net}))(a)
		o := client.GroupOptions{Group: "pay-ghost", Topics: []string{"orders"}, SessionTimeout: 5 * time.Minute}
		commit(a, "pay-ghost", 0, 2)
		member := value(c.NewGroupConsumer(o))(a)
		value(member.Poll(a.ctx))(a)
		a.Kill(1)
		member.Close()
		c.Close()
		a.Restart()

		a.reverse(b, "pay*")
		a.promote("back")
		a.Stop(1)
		a.Restart()
		want := map[string]wire.Offset{"local-ahead": 3, "local-behind": 2, "pay-uncopied": -1, "pay-forward": 5, "pay-ghost": 1}
		got := map[string]wire.Offset{}
		for group := range want {
			got[group] = -1
			for _, o := range value(a.GroupOffsets(a.ctx, group, "orders"))(a) {
				if o.Partition == 0 {
					got[group] = o.Offset
				}
			}
		}
		a.want("offsets", got, want)
	})
}

// quarantined adds the offsets of the records under dir that hold "stranded".
func (s *site) quarantined(fs vfs.FS, dir string, offsets map[wire.Offset]bool) {
	entries, _ := fs.ReadDir(dir) // a file has none
	for _, e := range entries {
		name := path.Join(dir, e.Name)
		if !strings.HasSuffix(name, ".log") {
			s.quarantined(fs, name, offsets)
			continue
		}
		data := make([]byte, value(fs.Stat(name))(s).Size)
		value(fs.Open(name, vfs.Read))(s).ReadAt(data, 0)
		for b, err := range wire.Batches(data) {
			if s.must(err); strings.Contains(string(b), "stranded") {
				offsets[b.BaseOffset()] = true
			}
		}
	}
}

// A transaction spans the fork. It commits in the old source, and the promotion aborts it.
func TestFailbackOfTieredTopic(t *testing.T) {
	testenv.Medium(t)
	for _, c := range []struct {
		name                      string
		brokers, shared, stranded int
		trim                      wire.Offset
	}{
		{name: "inside an object", brokers: 3, shared: 5, stranded: 9},
		{name: "between objects", brokers: 1, shared: 4, stranded: 9},
		{name: "after the uploads", brokers: 1, shared: 5},
		{name: "below the start", brokers: 1, shared: 5, stranded: 9, trim: 9},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
				a, b := newSite(t, network, store, "a", c.brokers), newSite(t, network, store, "b", 1)
				a.create("orders", 1)
				a.tier()
				a.must(a.begin("whole").Commit(a.ctx))
				time.Sleep(time.Second)
				open := a.begin("cut")
				a.must(a.write("orders", strings.Repeat("x ", c.shared)))
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				fork := value(b.PromoteMirror(b.ctx, "dr", true))(b).Partitions[0].End
				a.must(open.Commit(a.ctx))
				time.Sleep(time.Second)
				a.must(a.write("orders", strings.Repeat("stranded ", c.stranded)))
				a.awaitUpload(fork + wire.Offset(c.stranded) - 3)
				value(a.Trim(a.ctx, "orders", 0, c.trim))(a)
				b.must(b.write("orders", "new"))

				a.reverse(b)
				a.want("records", fmt.Sprint(a.read("orders")), fmt.Sprint(b.read("orders")))
				a.promote("back")
				a.must(a.write("orders", strings.Repeat("y ", 9)))
				a.awaitUpload(fork + 8)
				time.Sleep(10 * time.Second) // for the deletion of unused objects
				records, _ := a.read("orders")
				a.want(fmt.Sprint("number of ", records), len(records), 1+c.shared+1+9)
				a.want("findings", strings.Contains(a.findings().Error(), "tier"), false)
				saved := map[wire.Offset]bool{}
				a.quarantined(store, "/tier/quarantine", saved)
				a.quarantined(a.Disk(1), "data/quarantine", saved)
				a.want("records in quarantine", len(saved), c.stranded)
			})
		})
	}
}
