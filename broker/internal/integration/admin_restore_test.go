package integration

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func (r *adminRig) producer() *client.Producer {
	p, err := r.connect().NewProducer(client.ProducerOptions{})
	r.must(err)
	return p
}

func (r *adminRig) send(p *client.Producer, value string, times int) (ack client.Ack) {
	r.t.Helper()
	for range times {
		var err error
		ack, err = p.Produce(r.ctx, client.Record{Topic: adminTopic, Value: []byte(value)})
		r.must(err)
	}
	return ack
}

func (r *adminRig) read(from client.Position) (client.Message, error) {
	x, err := r.connect().NewConsumer(client.ConsumerOptions{})
	r.must(err)
	r.must(x.Assign(r.ctx, adminTopic, 0, client.Range{From: from}))
	records, err := x.Poll(r.ctx)
	if err != nil {
		return client.Message{}, err
	}
	return records[0], nil
}

// Clients outlive a restore of every broker. What they hold from the lost period
// must not be mistaken for what was issued after it.
func TestRestoreFromBackup(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		t.Run(fmt.Sprint(brokers), func(t *testing.T) {
			var backups, restored []*vfs.MemFS
			withAdminRig(t, brokers, func(r *adminRig) {
				stopAll := func() (disks []*vfs.MemFS) {
					for n := range brokers {
						r.Stop(n + 1)
						disks = append(disks, r.Disk(n+1).Clone())
					}
					time.Sleep(time.Second)
					return disks
				}
				r.create(1, 0)
				backups = stopAll()
				r.Restart()
				survivor := r.producer()
				lost := r.send(survivor, "lost", 1)
				stopAll()
				restored = backups
				r.Restart()

				r.send(r.producer(), "newcomer", 8)
				if ack := r.send(survivor, "survivor", 1); ack.Offset != 8 {
					r.t.Fatalf("acknowledged at offset %d, want 8", ack.Offset)
				}
				if m, err := r.read(client.At(8)); string(m.Value) != "survivor" {
					r.t.Fatalf("offset 8 holds %q: %v", m.Value, err)
				}
				if m, err := r.read(client.AtEpoch(1, lost.Epoch)); !errors.Is(err, wire.CodeTruncated) {
					r.t.Fatalf("a reader of the lost record goes on with %q: %v", m.Value, err)
				}
			}, func(config *broker.Config, env *broker.Env) {
				if restored != nil {
					env.FS = restored[config.Node-1]
				}
			})
		})
	}
}
