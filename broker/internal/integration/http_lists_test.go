package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// Many records are due at once, in several shards, so that only the whole id orders them.
func TestDelaysArePaged(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		u := s.web(2, "admin")
		u.post("topics", `{"topic":"carts","partitions":8}`, 200)
		p, err := s.admin.NewProducer(client.ProducerOptions{})
		s.want(nil, err)
		var delayed []client.DelayedRecord
		for i := range 450 {
			delayed = append(delayed, client.DelayedRecord{Topic: "carts", Partition: int32(i % 8 / 5 * (i % 8)), Pinned: true, At: time.Now().Add(time.Duration(1+i%2) * time.Hour)})
		}
		_, err = p.ScheduleAll(ctx, delayed)
		s.want(nil, err)
		var last wire.DelayID
		listed := 0
		for page := (console.DelayPage{Next: last.String()}); page.Next != ""; {
			page = getAs[console.DelayPage](u, "delays?after="+page.Next)
			for _, r := range page.Records {
				id, _ := wire.ParseDelayID(r.ID)
				if id.Compare(last) <= 0 || page.Incomplete {
					s.t.Fatalf("%v follows %v; incomplete: %v", id, last, page.Incomplete)
				}
				last = id
				listed++
			}
			u.post("delays/cancel", fmt.Sprintf(`{"id":%q}`, last), 200) // the next page needs no pending record to follow
		}
		if listed != len(delayed) {
			s.t.Errorf("%d of %d records are listed", listed, len(delayed))
		}
		u.get("delays?after=x", 400, "not the id")
	})
}

func TestCancelDoesWhatItShowed(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		u := s.web(1, "admin")
		first, second := u.schedule(), u.schedule()
		confirm := string(u.post("delays/cancel?dry_run=true", `{"topic":"orders","filter":["later"]}`, 200)["confirm"])
		u.schedule()
		u.post("delays/cancel", confirm, 409, "none was cancelled", `"indefinite":false`)
		u.post("delays/cancel", first, 200)
		u.post("delays/cancel", second, 200)
		u.post("delays/cancel", confirm, 409, "only 1 of the 2 records", `"cancelled":1`, "No longer pending")
	})
}

func TestListsSkipAndFind(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		u := s.web(1, "admin")
		u.post("topics", `{"topic":"wide","partitions":3}`, 200)
		u.post("group/seek", `{"group":"g","topic":"wide","to":"start"}`, 200)
		u.get("group?group=g&skip=2", 200, `"partition_count":3`, `!"partition":1`, `"partition":2`)
		u.get("group?group=g&find=WIDE/1", 200, `"partition_count":1`, `"partition":1`)
		u.get("partitions?topic=wide&find=2", 200, `"total":1`, `"partition":2`)
		u.get("access?skip=1", 200, `"user_count":2`, `!"admin"`, `"alice"`)
		for _, id := range []string{"first", "second"} {
			txn, err := s.admin.NewTxnProducer(ctx, id, client.TxnOptions{})
			s.want(nil, err)
			s.want(nil, txn.Begin())
			_, err = txn.Produce(ctx, client.Record{Topic: "orders"})
			s.want(nil, err)
			time.Sleep(time.Second)
		}
		u.get("transactions?skip=1", 200, `"total":2`, "!first", "second")
		u.get("transactions?find=FIR", 200, `"total":1`, "first")
	})
}

// Without a majority the metadata keeps its leaders, so it cannot tell what works.
func TestBrokersSayWhatStillWorks(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		u := s.web(1, "admin")
		s.Kill(3)
		u.get("brokers", 200, `"missing_nodes":[3]`, `!"unwritable":0`)
		time.Sleep(time.Minute)
		u.get("brokers", 200, `"missing_nodes":[3]`, `"unreadable":0,"unwritable":0`)
		s.Kill(2)
		u.get("brokers", 200, `"missing_nodes":[2,3]`, `!"unwritable":0`)
	})
}
