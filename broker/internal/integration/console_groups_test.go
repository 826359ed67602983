package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const markupGroup = "<i>a/b?"

// failOneOfThree leaves a group with one dead letter, an aborted one, and a lag of two.
func (n *consoleNode) failOneOfThree() {
	ctx := n.t.Context()
	ok := func(_ any, err error) {
		if err != nil {
			n.t.Fatal(err)
		}
	}
	c, err := client.New(client.Options{Servers: []string{n.listen}})
	ok(c, err)
	defer c.Close()
	ok(c.CreateTopic(ctx, client.TopicSpec{Name: "t"}))
	txn, err := c.NewTxnProducer(ctx, "x", client.TxnOptions{})
	ok(txn, err)
	ok(nil, txn.Begin())
	for range 3 {
		ok(txn.Produce(ctx, client.Record{Topic: "t", Value: []byte("<i>value")}))
	}
	ok(nil, txn.Commit(ctx))
	o := client.HandlerOptions{Group: markupGroup, Topics: []string{"t"}, Range: client.Range{To: client.At(1)}}
	ok(nil, c.Handle(ctx, o, func(context.Context, client.Delivery) error { return errors.New("<i>reason") }))
	ok(nil, txn.Begin())
	ok(txn.Produce(ctx, client.Record{Topic: wire.DeadLetterTopic(markupGroup), Value: []byte("aborted")}))
	ok(nil, txn.Abort(ctx))
}

// awaitText returns the body of a path once it holds want.
func (n *consoleNode) awaitText(path, want string) string {
	n.t.Helper()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		resp, err := http.Get("http://" + n.http + path)
		if err != nil {
			n.t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if strings.Contains(string(body), want) {
			return string(body)
		}
		if time.Since(began) > time.Minute {
			n.t.Fatalf("%s lacks %s (%v):\n%.2000s", path, want, err, body)
		}
	}
}

func TestGroupPages(t *testing.T) {
	testenv.Long(t)
	n := newConsoleNode(t)
	n.failOneOfThree()
	n.awaitText("/metrics", fmt.Sprintf("teralog_group_lag_records{group=%q,topic=\"t\"} 2\n", markupGroup))
	n.awaitText("/metrics", fmt.Sprintf("teralog_group_dead_letters{group=%q} 1\n", markupGroup))
	n.awaitText("/api/groups", `"lag":2,`)
	n.awaitText("/api/group?group="+url.QueryEscape(markupGroup), `"history":[{`)
	n.awaitText("/api/group?group=none", "UNKNOWN_GROUP")
	n.awaitText("/api/dead-letter-topics", `"lag":1,`)
	if body := n.awaitText("/api/dead-letters?topic="+wire.DeadLetterTopic(markupGroup), `"reason":"<i>reason"`); strings.Contains(body, "aborted") {
		t.Errorf("an aborted letter is shown: %s", body)
	}

	t.Run("browser", func(t *testing.T) {
		b := openTab(t, 1280, 900)
		follow := func(page, link, then string) {
			b.open("http://" + n.http + "/#/" + page)
			b.await(fmt.Sprintf(`document.querySelector("tbody a")?.textContent === %q`, link))
			var clicked bool
			b.eval(`document.querySelector("tbody a").click(), true`, &clicked)
			b.await(then)
		}
		follow("groups", markupGroup, fmt.Sprintf(`document.querySelector("main h1").textContent === %q && document.querySelectorAll("polyline").length === 3`, "Groups / "+markupGroup))
		b.await(`/has no members/.test(document.querySelector(".reasons").textContent)`)
		follow("dead-letters", wire.DeadLetterTopic(markupGroup), `/t\/0@0.*<i>reason.*<i>value/.test(document.querySelector("tbody").textContent)`)
		if complaints := b.complaints(); len(complaints) > 0 {
			t.Error(complaints)
		}
	})
}

func TestShareGroupPage(t *testing.T) {
	testenv.Long(t)
	ctx, v := t.Context(), &tour{tab: openTab(t, 1280, 900)}
	password := testca.Write(t, t.TempDir(), "password", []byte("password"), 0o600)
	n := newConsoleNode(t, "auth=scram", "admin-password-file="+password, "allow-insecure-auth=true")
	admin, err := client.New(client.Options{Servers: []string{n.listen}, Credentials: &wire.Credentials{User: "admin", Password: "password"}})
	v.ok(nil, err)
	defer admin.Close()
	v.ok(admin.CreateTopic(ctx, client.TopicSpec{Name: "jobs"}))
	p, err := admin.NewProducer(client.ProducerOptions{})
	v.ok(p, err)
	for range 10 {
		v.ok(p.Produce(ctx, client.Record{Topic: "jobs", Value: []byte("job")}))
	}
	st := state.State{Next: 8, Parked: []state.ParkedKey{{From: 5, Records: 3}},
		Runs: []state.Run{{First: 1, Length: 2, Deliveries: 4, Kind: state.Locked}}}
	offset := client.GroupOffset{Topic: "jobs"}
	offset.Offset, offset.Metadata = st.Encode()
	v.ok(nil, admin.SetGroupOffsets(ctx, markup+unseen, offset))

	v.logIn("admin", n)
	v.visit("groups", markup+spelt+` share \w+ 0 7 `)
	v.visit("groups/"+url.PathEscape(markup+unseen), `Queue.* Locked .* jobs/0 1 7 .* open 2 0 3 0 0 0 4 at offset 1 .*No settings`)
	v.click("Alter")
	v.preview("settings", "share.order="+markup)
	v.sees(markup + ".*want none, key or strict")
	v.preview("settings", "share.order=key")
	v.confirm("Make 1 change to the group ."+markup+".*share.order none key", "Alter", "Made 1 change")
	v.sees("Setting Value share.order key")
	v.look("share-group")
	v.click("Move offsets")
	v.preview("to", "1")
	v.confirm("forgets its delivery counts", "Move", "Moved 1 offset")
	v.sees("jobs/0 1 9 .* open 0 0 0 0 0 0 –")
}
