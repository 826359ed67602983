package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// withAsyncTopics is withTxnRig with topics whose newest records a blackout takes.
func withAsyncTopics(t *testing.T, nodes int, f func(r txnRig)) {
	withTxnRig(t, nodes, func(r txnRig) {
		for _, name := range []string{"in", "out"} {
			r.is(r.c.AlterTopic(r.ctx, name, client.TopicChange{Set: []wire.Setting{{Key: "flush", Value: "async"}}}))
		}
		f(r)
	})
}

// blackout cuts the power of all brokers and starts them again.
func (r txnRig) blackout() {
	for n := range r.Addrs() {
		r.CutPower(n + 1)
	}
	r.Restart()
}

// input writes to partition 0 of "in", as a producer that knows of no earlier write.
func (r txnRig) input(values ...string) {
	r.Helper()
	p, err := r.c.NewProducer(client.ProducerOptions{})
	r.is(err)
	for _, v := range values {
		r.is(errorOf(p.Produce(r.ctx, client.Record{Topic: "in", Pinned: true, Value: []byte(v)})))
	}
}

func TestMovedRecordsSurviveABlackout(t *testing.T) {
	for name, write := range map[string]func(txnRig){
		"committed transaction": func(r txnRig) {
			tx := r.claim("x", 0)
			r.open(tx, "a")
			r.is(tx.Commit(r.ctx))
			r.blackout()
		},
		"open transaction": func(r txnRig) {
			tx := r.claim("x", 0)
			r.open(tx, "a")
			r.blackout()
			r.is(tx.Commit(r.ctx), wire.CodeTxnAborted)
			r.is(tx.Abort(r.ctx))
			r.open(tx, "a")
			r.is(tx.Commit(r.ctx))
		},
		"delayed record": func(r txnRig) {
			r.is(errorOf(r.p.Schedule(r.ctx, outRecord(0, "a"), time.Now())))
			time.Sleep(50 * time.Millisecond)
			r.blackout()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAsyncTopics(t, 3, func(r txnRig) {
				write(r)
				time.Sleep(3 * time.Second)
				r.sees(true, "a")
			})
		})
	}
}

func TestProcessGoesOnAfterItsInputIsLost(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " brokers"), func(t *testing.T) {
			withAsyncTopics(t, nodes, func(r txnRig) {
				ctx, cancel := context.WithCancel(r.ctx)
				defer cancel()
				copyAll := func(ctx context.Context, tx *client.TxnProducer, in []client.Message) error {
					for _, m := range in {
						if err := tx.ProduceAsync(ctx, outRecord(0, string(m.Value)), nil); err != nil {
							return err
						}
					}
					return nil
				}
				o := client.ProcessOptions{TxnID: "x", Group: client.GroupOptions{Group: "g", Topics: []string{"in"}}}
				stopped := make(chan error, 1)
				go func() { stopped <- r.c.Process(ctx, o, copyAll) }()
				r.input("a")
				time.Sleep(3 * time.Second) // flushes it
				r.input("b", "c")
				time.Sleep(100 * time.Millisecond)
				r.blackout()
				r.input("d", "e", "f")
				time.Sleep(10 * time.Second)
				cancel()
				r.is(<-stopped, context.Canceled)
				r.sees(true, "a b c d e f")
			})
		})
	}
}

// The offsets have no leader epoch, so no consumer could notice the loss by itself.
func TestGroupOffsetsReturnToTheLoss(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " brokers"), func(t *testing.T) {
			withAsyncTopics(t, nodes, func(r txnRig) {
				commit := func(group string, offset wire.Offset) {
					at := client.GroupOffset{Topic: "in", Offset: offset}
					r.is(r.c.SetGroupOffsets(r.ctx, group, at))
				}
				r.input("a", "b")
				commit("behind", 1)
				time.Sleep(3 * time.Second) // flushes them
				r.input("lost", "lost")
				commit("ahead", 4)
				r.blackout()
				r.input("c", "d", "e")
				commit("later", 4)
				for _, c := range []struct{ group, want string }{{"ahead", "c"}, {"behind", "b"}, {"later", "e"}} {
					g, err := r.c.NewGroupConsumer(client.GroupOptions{Group: c.group, Topics: []string{"in"}})
					r.is(err)
					records, err := g.Poll(r.ctx)
					r.is(err)
					if got := string(records[0].Value); got != c.want {
						r.Errorf("group %s continues with %q, want %q", c.group, got, c.want)
					}
					g.Close()
				}
			})
		})
	}
}

func TestChangedDelayTargetRepeatsNothing(t *testing.T) {
	withAsyncTopics(t, 1, func(r txnRig) {
		r.is(errorOf(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "later", Partitions: 1})))
		for i, target := range []string{"in", "out", "in", "out"} {
			change := client.TopicChange{Set: []wire.Setting{{Key: "delay.target", Value: target}}}
			r.is(r.c.AlterTopic(r.ctx, "later", change))
			time.Sleep(2200 * time.Millisecond)
			headers := []wire.Header{{Key: []byte("delay"), Value: []byte("0")}}
			r.is(errorOf(r.p.Produce(r.ctx, client.Record{Topic: "later", Value: fmt.Append(nil, i), Headers: headers})))
			time.Sleep(50 * time.Millisecond) // it is taken, but not trimmed
		}
		r.sees(true, "1 3")
	})
}
