package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/wire"
)

// openDesk starts one broker with logins, and a browser that is logged in as admin.
func openDesk(t *testing.T) *tour {
	v := &tour{tab: openTab(t, 1280, 900)}
	password := testca.Write(t, t.TempDir(), "password", []byte("password"), 0o600)
	v.nodes = newConsoleNodes(t, 1, "auth=scram", "admin-password-file="+password, "allow-insecure-auth=true")
	var err error
	v.admin, err = client.New(client.Options{Servers: []string{v.nodes[0].listen}, Credentials: &wire.Credentials{User: "admin", Password: "password"}})
	v.ok(nil, err)
	t.Cleanup(func() { v.admin.Close() })
	v.logIn("admin", v.nodes[0])
	return v
}

// colleague returns the browser of a second user, who has rights on one topic and one group only.
func (v *tour) colleague(topic, group string) *tour {
	ctx, other := v.t.Context(), &tour{tab: openTab(v.t, 1280, 900)}
	v.ok(nil, v.admin.CreateUser(ctx, wire.User{Name: "ann"}, "password"))
	v.ok(nil, v.admin.CreateACLs(ctx,
		wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: topic, Op: wire.OpAll},
		wire.ACL{Principal: "ann", Type: wire.ResourceGroup, Name: group, Op: wire.OpAll}))
	other.open("http://ann:password@" + v.nodes[0].http + "/")
	other.await(`document.querySelector("nav [data-part=transactions]")`)
	other.eval(helpers+dialogHelpers, nil)
	return other
}

// fill appends n records to a topic.
func (v *tour) fill(topic string, n int, record func(i int) client.Record) {
	v.t.Helper()
	p, err := v.admin.NewProducer(client.ProducerOptions{})
	v.ok(p, err)
	for i := range n {
		r := record(i)
		r.Topic, r.Pinned = topic, true
		v.ok(nil, p.ProduceAsync(v.t.Context(), r, func(_ client.Ack, err error) {
			if err != nil {
				v.t.Error(err)
			}
		}))
	}
	v.ok(nil, p.Flush(v.t.Context()))
}

// reject makes dead letters of a group's records until wait returns. It passes each to wait, up to 1,000.
func (v *tour) reject(group, topic string, wait func(<-chan client.Delivery)) {
	ctx, cancel := context.WithCancel(v.t.Context())
	deliveries := make(chan client.Delivery, 1000)
	go func() {
		defer close(deliveries)
		o := client.HandlerOptions{Group: group, Topics: []string{topic}}
		v.admin.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
			d.Value = bytes.Clone(d.Value)
			deliveries <- d
			return client.Permanent(errors.New("declined"))
		})
	}()
	wait(deliveries)
	cancel()
	for range deliveries {
	}
}

// rejectNext makes dead letters of a group's next n records, which may be redriven ones, and returns the last.
func (v *tour) rejectNext(group, topic string, n int) (last client.Delivery) {
	v.reject(group, topic, func(deliveries <-chan client.Delivery) {
		for range n {
			last = <-deliveries
		}
		path := fmt.Sprintf("/api/dead-letters?topic=%s&filter=offset=%d", wire.DeadLetterTopic(group), last.Offset)
		v.api().awaitText(path, fmt.Sprintf(`"redrives":"%d"`, last.Redrives))
	})
	return last
}

func (v *tour) api() *consoleNode {
	return &consoleNode{t: v.t, http: "admin:password@" + v.nodes[0].http}
}

// enter replaces the text of the first visible field that a selector finds.
func (v *tour) enter(selector, text string) {
	v.t.Helper()
	v.await(fmt.Sprintf(`field = [...front().querySelectorAll(%q)].find((f) => f.checkVisibility())`, selector))
	v.eval(`field.focus(); field.select()`, nil)
	v.call("Input.insertText", map[string]string{"text": text}, nil)
}

func (v *tour) choose(name, value string) {
	v.t.Helper()
	v.eval(fmt.Sprintf(`field = front().querySelector("select[name=%s]"); field.value = %q; field.dispatchEvent(new Event("change"))`, name, value), nil)
}

func (v *tour) press(key string, code int) {
	v.t.Helper()
	for _, kind := range []string{"rawKeyDown", "keyUp"} {
		v.call("Input.dispatchKeyEvent", map[string]any{"type": kind, "key": key, "code": key, "windowsVirtualKeyCode": code}, nil)
	}
}

// follow clicks the link with a text, and waits for its page.
func (v *tour) follow(text, pattern string) {
	v.t.Helper()
	v.await(fmt.Sprintf(`anchor = [...front().querySelectorAll("a")].find((a) => a.textContent === %q && a.checkVisibility())`, text))
	v.eval(`new Promise((done) => { addEventListener("hashchange", () => done(), { once: true }); anchor.click() })`, nil)
	v.sees(pattern)
}

// clickIn clicks a button in the row that has a cell with a text.
func (v *tour) clickIn(cell, label string) {
	v.t.Helper()
	v.await(fmt.Sprintf(`target = [...[...front().querySelectorAll("tr")].find((r) => [...r.cells].some((c) => c.textContent === %q)).querySelectorAll("button")]
		.find((b) => b.textContent === %q && !b.disabled)`, cell, label))
	v.eval(`target.click()`, nil)
	v.await(`document.querySelector("dialog[open]")`)
}

func (v *tour) text(expression string) (s string) {
	v.t.Helper()
	v.eval(expression, &s)
	return s
}
