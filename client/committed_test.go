package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// valuesUntilEnd returns the values that poll delivers before its end.
func valuesUntilEnd(ctx context.Context, poll func(context.Context) ([]client.Message, error)) (values []string, _ error) {
	for {
		records, err := poll(ctx)
		if err == client.ErrEnd {
			return values, nil
		} else if err != nil {
			return values, err
		}
		for _, m := range records {
			values = append(values, string(m.Value))
		}
	}
}

// readersToTheEnd read the topic "t" without any option for safety.
var readersToTheEnd = map[string]func(r *groupRig, o client.ConsumerOptions) ([]string, error){
	"consumer": func(r *groupRig, o client.ConsumerOptions) ([]string, error) {
		x, err := r.c.NewConsumer(o)
		r.ok(err)
		r.ok(x.AssignTopic(r.ctx, "t", client.Range{To: client.End()}))
		return valuesUntilEnd(r.ctx, x.Poll)
	},
	"group": func(r *groupRig, o client.ConsumerOptions) ([]string, error) {
		group := untilEnd()
		group.Consumer = o
		return valuesUntilEnd(r.ctx, r.member(r.c, group).Poll)
	},
	"look-up": func(r *groupRig, o client.ConsumerOptions) (values []string, _ error) {
		found, err := r.c.Lookup(r.ctx, "t", client.LookupOptions{Filter: wire.Filter{Key: []byte("k")}, ReadUncommitted: o.ReadUncommitted})
		for _, m := range found {
			values = append(values, string(m.Value))
		}
		return values, err
	},
	"handler": handleAll,
	"queue": func(r *groupRig, o client.ConsumerOptions) ([]string, error) {
		r.makeQueue("order=key")
		return handleAll(r, o)
	},
}

func handleAll(r *groupRig, o client.ConsumerOptions) (values []string, _ error) {
	options := queueOptions(1)
	options.Consumer = o
	err := r.c.Handle(r.ctx, options, func(_ context.Context, d client.Delivery) error {
		values = append(values, string(d.Value))
		return nil
	})
	return values, err
}

// leaveTxnOpen writes "aborted" and "open" in transactions, and then "plain".
func (r *groupRig) leaveTxnOpen() *client.TxnProducer {
	record := func(value string) client.Record {
		return client.Record{Topic: "t", Key: []byte("k"), Value: []byte(value)}
	}
	tx, err := r.c.NewTxnProducer(r.ctx, "x", client.TxnOptions{Timeout: 2 * time.Minute})
	r.ok(err)
	r.ok(tx.Begin())
	r.ok(errorOf(tx.Produce(r.ctx, record("aborted"))))
	r.ok(tx.Abort(r.ctx))
	r.ok(tx.Begin())
	r.ok(errorOf(tx.Produce(r.ctx, record("open"))))
	r.ok(errorOf(r.producer.Produce(r.ctx, record("plain"))))
	return tx
}

func TestReadsToTheEndAwaitTransactions(t *testing.T) {
	for name, read := range readersToTheEnd {
		t.Run(name, func(t *testing.T) {
			withGroupRig(t, 1, 1, func(r *groupRig) {
				tx := r.leaveTxnOpen()
				done := make(chan []string, 1)
				go func() {
					values, err := read(r, client.ConsumerOptions{})
					if err != nil {
						r.t.Error(err)
					}
					done <- values
				}()
				time.Sleep(40 * time.Second) // beyond RequestTimeout
				r.equal("reads that have ended", len(done), 0)
				open, ok := errors.AsType[*client.OpenTxnError](r.c.LastError())
				if !ok || open.Error() != "t/0 has an open transaction at offset 2" {
					r.t.Fatalf("the client waits for %v", r.c.LastError())
				}
				r.ok(tx.Commit(r.ctx))
				r.equal("values", <-done, []string{"open", "plain"})
				r.ok(r.c.LastError())
			})
		})
	}
}

func TestReadUncommitted(t *testing.T) {
	for name, read := range readersToTheEnd {
		t.Run(name, func(t *testing.T) {
			withGroupRig(t, 1, 1, func(r *groupRig) {
				r.leaveTxnOpen()
				o := client.ConsumerOptions{ReadUncommitted: true}
				values, err := read(r, o)
				if name == "handler" || name == "queue" {
					r.fails(err, wire.CodeInvalidRequest)
					r.makeQueue("order=key", "isolation.level=read_uncommitted")
					values, err = handleAll(r, o)
				}
				r.ok(err)
				r.equal("values", values, []string{"aborted", "open", "plain"})
			})
		})
	}
}

func TestTimeoutNamesTheOpenTransaction(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.leaveTxnOpen()
		ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
		defer cancel()
		_, err := r.c.Lookup(ctx, "t", client.LookupOptions{Filter: wire.Filter{Key: []byte("k")}})
		if _, named := errors.AsType[*client.OpenTxnError](err); !named || !errors.Is(err, context.DeadlineExceeded) {
			r.t.Fatalf("got %v", err)
		}
		if _, err := r.c.NewConsumer(client.ConsumerOptions{ReadCommitted: true, ReadUncommitted: true}); err == nil {
			r.t.Fatal("both isolations were accepted")
		}
	})
}

// A start time behind an open transaction must not bring the older records with it.
func TestStartTimeBehindAnOpenTransaction(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		tx := r.leaveTxnOpen()
		time.Sleep(time.Second)
		from := client.AtTime(client.EventTime, time.Now().UnixMilli())
		r.produce(1, 1)
		x, err := r.c.NewConsumer(client.ConsumerOptions{})
		r.ok(err)
		r.ok(x.AssignTopic(r.ctx, "t", client.Range{From: from, To: client.End()}))
		r.ok(tx.Commit(r.ctx))
		values, err := valuesUntilEnd(r.ctx, x.Poll)
		r.ok(err)
		r.equal("values", values, []string{"0"})
	})
}

func TestNewQueueStartsAtTheOldestRecord(t *testing.T) {
	withGroupRig(t, 3, 3, func(r *groupRig) {
		r.produce(20, 20)
		r.makeQueue()
		var seen numberLog
		release := make(chan struct{})
		wait := r.work(queueOptions(1), func(_ context.Context, d client.Delivery) error {
			<-release
			seen.add(numberIn(d.Value))
			return nil
		})
		time.Sleep(10 * time.Second)
		r.equal("lag", r.lag(), 20)
		close(release)
		wait()
		r.wantOnce(&seen)
		r.equal("lag", r.lag(), 0)

		settings, err := r.c.Operator().GroupSettings(r.ctx, "g")
		r.ok(err)
		if !slices.ContainsFunc(settings, func(s client.GroupSetting) bool { return strings.HasSuffix(s.Name, "reset") && s.Value == "earliest" }) {
			r.t.Fatalf("the settings are %v", settings)
		}
	})
}
