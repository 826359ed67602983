package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func getAs[T any](u webUser, path string) (v T) {
	u.t.Helper()
	if w := u.send("GET", path, ""); w.Code != 200 || json.Unmarshal(w.Body.Bytes(), &v) != nil {
		u.t.Fatalf("%s: %d %.500s", path, w.Code, w.Body)
	}
	return v
}

// letterPages follows the listing of pay's letters, and returns its pages and the positions on them.
func (u webUser) letterPages() (pages []console.DeadLetterPage, positions []wire.Offset) {
	u.t.Helper()
	for page := (console.DeadLetterPage{More: true}); page.More; {
		page = getAs[console.DeadLetterPage](u, fmt.Sprintf("dead-letters?topic=_dlq.pay&offset=%d&resume=%d", page.Next, page.Resume))
		pages = append(pages, page)
		for _, l := range page.Letters {
			positions = append(positions, l.Position)
		}
	}
	return pages, positions
}

func TestLettersKeepTheirIdentityOverHTTP(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		u := s.web(1, "admin")
		s.failOrders(3)
		pages, at := u.letterPages()
		time.Sleep(time.Minute)
		all := u.post("dead-letters/redrive?dry_run=true", `{"group":"pay"}`, 200, `"expected":3`)["confirm"]
		first := fmt.Sprintf(`{"group":"pay","offsets":[%d]}`, at[0])
		u.post("dead-letters/discard", first, 200, `"moved":1`, "!shortfall")
		u.post("dead-letters/discard", first, 200, `"moved":0`, `"shortfall":"No longer waiting: 1 letter`)

		after, left := u.letterPages()
		if !slices.Equal(left, at[1:]) || after[0].Letters[0].StoredAt != pages[0].Letters[1].StoredAt {
			s.t.Errorf("the letters %+v have become %+v", pages, after)
		}
		s.want(nil, s.admin.CreateACLs(ctx, wire.ACL{Principal: "alice", Type: wire.ResourceTopic, Name: "_dlq.pay", Op: wire.OpDescribe}))
		for _, user := range []string{"alice", "admin"} {
			if row := getAs[[]console.DeadLetterTopic](s.web(1, user), "dead-letter-topics")[0]; row.Records != 2 || row.Millis < time.Minute.Milliseconds() || row.MayBeOlder {
				s.t.Errorf("%s gets %+v, want 2 letters that are a minute old", user, row)
			}
		}
		u.get("dead-letters?topic=_dlq.pay&origins=0@2,1@1", 200, `"offset":"2"`, `!"offset":"1"`)
		for _, bad := range []string{"1", "0@", "0@1,", "-1@0", "0@1@2", "0@99999999999999999999", "0@1,%201@2", "%EF%BC%91@0"} {
			u.get("dead-letters?topic=_dlq.pay&origins="+bad, 400, "PARTITION@OFFSET")
		}
		u.get(fmt.Sprint("records?topic=_dlq.pay&limit=1&letter=", at[2]), 200, fmt.Sprintf(`"letter":%d,`, at[2]))
		u.get(fmt.Sprint("value?topic=_dlq.pay&letter=", at[0]), 404, "is not waiting")
		s.web(1, "alice").get(fmt.Sprint("value?topic=_dlq.pay&letter=", at[1]), 403)

		edit := fmt.Sprintf(`{"group":"pay","offsets":[%d],"value":{"id":12345678901234567890}}`, at[1])
		u.post("dead-letters/redrive", `{"group":"pay","value":"x"}`, 400, "exactly one")
		u.post("dead-letters/discard", edit, 400, "cannot edit")
		confirm := u.post("dead-letters/redrive?dry_run=true", edit, 200, `"old":"v"`, `"new":"{\"id\":12345678901234567890}"`)["confirm"]
		u.post("dead-letters/redrive", string(confirm), 200, `"edited":1`)
		u.get("fetch?topic="+wire.RetryTopic("pay", "orders"), 200, "12345678901234567890")
		u.post("dead-letters/redrive", string(all), 409, "only 1 of the 3 letters", `"moved":1`, `"indefinite":true`)
	})
}

// writeRewritten appends letters as an interrupted rewrite leaves them: late ones, and then the copies of earlier ones.
func (s *secured) writeRewritten(ctx context.Context, late, copies, valueBytes int) (positions []wire.Offset) {
	const topic = "_dlq.pay"
	_, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: topic})
	s.want(nil, err)
	p, err := s.admin.NewProducer(client.ProducerOptions{})
	s.want(nil, err)
	value := bytes.Repeat([]byte("v"), valueBytes)
	for i := range 2*copies + late {
		r := wire.Record{Value: value}
		if i < copies {
			r.Value = nil
		}
		if i < copies+late {
			positions = append(positions, wire.Offset(i))
		} else {
			r.Offset = wire.Offset(i - copies - late)
			r = handlertopic.Rewritten(r, 1)
		}
		s.want(nil, p.ProduceAsync(ctx, client.Record{Topic: topic, Value: r.Value, Headers: r.Headers}, func(client.Ack, error) {}))
	}
	s.want(nil, p.Flush(ctx))
	_, err = s.admin.Trim(ctx, topic, 0, wire.Offset(copies))
	s.want(nil, err)
	return positions
}

func TestLettersAreListedByPosition(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		want := s.writeRewritten(ctx, 70, 60, 1)
		pages, got := s.web(1, "admin").letterPages()
		if !slices.Equal(got, want) || len(pages) != 3 || pages[0].Incomplete || pages[0].RefreshMillis != 2500 {
			s.t.Errorf("%d pages list %v; the first: %+v", len(pages), got, pages[0])
		}
		if row := getAs[[]console.DeadLetterTopic](s.web(1, "admin"), "dead-letter-topics")[0]; row.Millis < time.Now().UnixMilli()-1000 {
			s.t.Errorf("got %+v, want the age of the copies", row)
		}
	})
}

func TestHugeQueueIsListedInParts(t *testing.T) {
	testenv.Long(t)
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		u, want := s.web(1, "admin"), s.writeRewritten(ctx, 0, 140, 512<<10)
		pages, got := u.letterPages()
		if !slices.Equal(got, want) || !pages[0].Incomplete || pages[0].RefreshMillis < 60_000 {
			s.t.Errorf("the pages list %v; the first is incomplete: %v, and refreshed after %d ms", got, pages[0].Incomplete, pages[0].RefreshMillis)
		}
		u.get("dead-letter-topics", 200, `"may_be_older":true`)
		u.get("dead-letter-topics", 200, "!may_be_older")
	})
}
