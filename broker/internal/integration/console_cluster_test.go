package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/wire"
)

var (
	runTour = flag.Bool("cluster", false, "run TestConsoleOfACluster")
	shotDir = flag.String("shots", "", "browser tests save pictures of their pages and dialogs in this directory")
)

// markup is users' text that must never become an element.
const markup = "<u>x</u>"

// unseen is users' text that would reverse what follows it, and spelt matches how it is shown.
const unseen, spelt = "a\u202eb", `a\\u202eb`

// A tour is a browser that is logged in to the first of three brokers.
type tour struct {
	*tab
	nodes []*consoleNode
	admin *client.Client
}

func (v *tour) ok(_ any, err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}

func startTour(t *testing.T) *tour {
	v := &tour{tab: openTab(t, 1280, 900)}
	password := testca.Write(t, t.TempDir(), "password", []byte("password"), 0o600)
	v.nodes = newConsoleNodes(t, 3, "failure-timeout=5s",
		"auth=scram", "admin-password-file="+password, "allow-insecure-auth=true")
	var err error
	v.admin, err = client.New(client.Options{Servers: []string{v.nodes[0].listen}, Name: markup + unseen, Credentials: &wire.Credentials{User: "admin", Password: "password"}})
	v.ok(nil, err)
	t.Cleanup(func() { v.admin.Close() })
	v.logIn("admin", v.nodes[0])
	return v
}

func (v *tour) logIn(user string, n *consoleNode) {
	v.open("http://" + user + ":password@" + n.http + "/")
	v.await(`document.querySelector("nav [data-part=audit]")`)
	v.eval(helpers+dialogHelpers, nil)
}

// sees waits until the dialog, or else the page, matches a regular expression.
func (v *tour) sees(pattern string) {
	v.t.Helper()
	v.await(fmt.Sprintf(`new RegExp(%q).test(front().innerText.replace(/\s+/g, " ")) && !document.querySelector("u")`, pattern))
}

func (v *tour) visit(page, pattern string) {
	v.t.Helper()
	v.eval(fmt.Sprintf(`new Promise((done) => { addEventListener("hashchange", () => done(), { once: true }); location.hash = %q })`, "#/"+page), nil)
	v.sees(pattern)
}

// look checks that the page fits a phone with all its buttons and hides no character, and saves its picture if asked to.
func (v *tour) look(name string) {
	v.t.Helper()
	if *shotDir != "" {
		v.ok(nil, os.WriteFile(filepath.Join(*shotDir, name+".png"), v.shoot(true), 0o644))
	}
	var hides bool
	if v.eval(`/[\x1b\u202e]/.test(document.body.innerText)`, &hides); hides {
		v.t.Errorf("%s has a control character that is not spelt out", name)
	}
	v.size(360, 800, true)
	v.await(`document.documentElement.scrollWidth <= 360 && front().getBoundingClientRect().right <= 360`)
	if *shotDir != "" {
		v.ok(nil, os.WriteFile(filepath.Join(*shotDir, name+"-phone.png"), v.shoot(false), 0o644))
	}
	var outside []string
	v.eval(`[...document.querySelectorAll("nav a, .button, button:not(th button)")].filter((b) => {
		const { left, right, bottom } = b.getBoundingClientRect();
		return b.checkVisibility() && (left < 0 || right > 360 || b.closest(".buttons") && bottom > 800);
	}).map((b) => b.textContent)`, &outside)
	if len(outside) > 0 {
		v.t.Errorf("%s has buttons outside a phone's screen: %q", name, outside)
	}
	v.size(1280, 900, false)
}

func (v *tour) click(label string) {
	v.t.Helper()
	v.await(fmt.Sprintf(`button(%q)`, label))
	v.eval(fmt.Sprintf(`button(%q).click()`, label), nil)
}

// preview types into the dialog's fields, given as names and values, and asks for the effect.
func (v *tour) preview(fields ...string) {
	v.t.Helper()
	for f := range slices.Chunk(fields, 2) {
		v.eval(fmt.Sprintf(`field = front().querySelector("[name=%s]"); field.focus(); field.select()`, f[0]), nil)
		v.call("Input.insertText", map[string]string{"text": f[1]}, nil)
	}
	v.click("Preview")
}

// confirm runs the previewed action.
func (v *tour) confirm(effect, verb, outcome string) {
	v.t.Helper()
	v.sees(effect + ".*Nothing has been changed yet")
	v.look("dialog-" + strings.ToLower(strings.Fields(verb)[0]))
	v.click(verb)
	v.sees(outcome)
	v.click("Done")
}

// TestConsoleOfACluster runs every action and opens every page of a cluster with logins.
func TestConsoleOfACluster(t *testing.T) {
	if !*runTour {
		t.Skip("takes 15 s; run it with -cluster")
	}
	v := startTour(t)
	v.changeTopics()
	v.produceRecords()
	v.handleGroups()
	v.markTransactions()
	v.administer()
	v.followKey()
	v.followQueue()
	v.findTopics()
	for _, s := range v.complaints() {
		if !strings.Contains(s, "400 (Bad Request)") { // the misspelt setting
			t.Errorf("the page complains: %s", s)
		}
	}
	v.followKeyWithFewRights()
	v.loseBroker()
	v.postFromAnotherSite()
}

func (v *tour) changeTopics() {
	v.visit("topics", "No topics")
	v.click("Create topic")
	v.preview("topic", "orders", "partitions", "5", "settings", markup+"=1")
	v.sees(markup)
	v.preview("settings", "retention.age = 3d")
	v.sees("with 5 partitions")
	v.preview("partitions", "2") // an edit withdraws the preview
	v.confirm("orders with 2 partitions", "Create", "Created orders")
	v.sees("orders 2 ")
	v.look("topics")
	v.visit("topics/orders", "No group reads")
	v.click("Alter")
	v.preview("partitions", "3", "settings", "retention.age=1d")
	v.confirm("partitions 2 3 retention.age 3d 1d segment.age.*deleted for good", "Alter", "Made 3 changes")
}

func (v *tour) produceRecords() {
	for p := range 3 {
		v.click("Produce")
		v.preview("key", markup, "value", `{"total": 12}`, "headers", "origin=console", "partition", fmt.Sprint(p), "expected_offset", "0")
		v.confirm(fmt.Sprintf("orders/%d at offset 0", p), "Produce", "Appended")
	}
	v.click("Produce")
	v.preview("key", markup, "value", "reminder", "delay", "2h")
	v.confirm("after 2h", "Produce", "Scheduled")
	v.visit("delays", "orders 1 0 .*"+markup)
	v.look("delays")
	v.click("Cancel")
	v.confirm("never be delivered", "Cancel the record", "cancelled")
	v.sees("No delayed records")
}

func (v *tour) handleGroups() {
	o := client.HandlerOptions{Group: markup, Topics: []string{"orders"}, Range: client.Range{To: client.End()}}
	v.ok(nil, v.admin.Handle(v.t.Context(), o, func(context.Context, client.Delivery) error { return errors.New("card declined \x1b[0m" + unseen) }))
	v.visit("dead-letters", "_dlq")
	v.look("dead-letter-topics")
	v.visit("dead-letters/"+wire.DeadLetterTopic(markup), "(card declined.*){3}")
	v.look("dead-letters")
	v.click("Discard")
	v.confirm("the letter with the key "+markup+", from orders/.@0 Discard 1 dead letter of the group ."+markup, "Discard", "Discarded 1 letter")
	v.click("Redrive all")
	v.confirm("Redrive 2 dead letters", "Redrive", "Handed 2 letters")
	v.sees("No dead letters")

	v.visit("groups/"+url.PathEscape(markup), "orders/2")
	v.click("Move offsets")
	v.preview("to", "start")
	v.confirm("repeat 3 records.*orders/2 1 0 repeats 1", "Move", "Moved 3 offsets")
	v.sees(`Lag in records: 5\..* Records lag 5 `)
	v.look("group")
	v.visit("groups", markup)
	v.look("groups")
	v.visit("topics/orders", markup+` consumer \w+ 0 3 `)
	v.look("topic")
}

func (v *tour) markTransactions() {
	ctx := v.t.Context()
	txn, err := v.admin.NewTxnProducer(ctx, markup, client.TxnOptions{Timeout: 10 * time.Minute})
	v.ok(txn, err)
	write := func(value string) {
		v.ok(nil, txn.Begin())
		v.ok(txn.Produce(ctx, client.Record{Topic: "orders", Pinned: true, Key: []byte(unseen), Value: []byte(value)}))
	}
	write("first")
	v.ok(nil, txn.Abort(ctx))
	write("second")
	v.visit("transactions", markup)
	v.look("transactions")
	v.visit("records?topic=orders", "second uncommitted.*first aborted")
	v.look("records")
	v.sees(spelt)
	v.ok(nil, txn.Commit(ctx))
	v.sees("second (?!uncommitted).*first aborted")
}

func (v *tour) administer() {
	ctx, backups := v.t.Context(), v.admin.Operator().Backups()
	v.ok(nil, v.admin.CreateUser(ctx, wire.User{Name: "billing"}, "password"))
	v.ok(nil, v.admin.CreateACLs(ctx, wire.ACL{Principal: "billing", Type: wire.ResourceGroup, Name: markup, Op: wire.OpRead, Deny: true}))
	job, err := backups.Create(ctx, "file://"+v.t.TempDir(), client.BackupOptions{})
	v.ok(job, err)
	v.ok(backups.Wait(ctx, job, nil))
	job, err = backups.Create(ctx, "file://"+v.t.TempDir(), client.BackupOptions{DryRun: true})
	v.ok(job, err)
	v.ok(backups.Wait(ctx, job, nil))
	for _, page := range [][2]string{
		{"access", "admin – – superuser.*billing deny read group " + markup},
		{"audit", "admin 127.0.0.1 dlq.discard group " + markup},
		{"backups", `create \(dry run\) – .*done.*create .*done.*manual`},
		{"clients", markup + `\S+ admin 127.0.0.1 native`},
		{"cluster", "controller"},
		{"mirrors", "No mirrors"},
	} {
		v.visit(page[0], page[1])
		v.look(page[0])
	}
}

// loseBroker writes only to the third broker, and then stops it.
func (v *tour) loseBroker() {
	ctx := v.t.Context()
	far, err := v.admin.CreateTopic(ctx, client.TopicSpec{Name: "far", Placement: [][]wire.NodeID{{3}}})
	v.ok(far, err)
	p, err := v.admin.NewProducer(client.ProducerOptions{})
	v.ok(p, err)
	v.visit("overview", `Node 1 ready.*Node 2 ready.*Node 3 ready \S+ \d+ [\d.]+ k?B/s`)
	v.ok(p.Produce(ctx, client.Record{Topic: "far", Value: make([]byte, 900_000)}))
	v.await(`/^\d\d.* kB|MB/.test(tile("Produced"))`)
	v.eval(`field = document.querySelector("select"); field.value = 3; field.dispatchEvent(new Event("change"))`, nil)
	v.sees(regexp.QuoteMeta(v.nodes[2].Config.DataDirs[0]) + " .* free of")
	v.look("overview")
	v.nodes[2].stop()
	v.sees(`^Overview No response from node 3. Reads fail in 1 of \d+ partitions, and writes fail or wait in 1 of .*1 partition offline.*Node 3 no response`)
	v.look("overview-degraded")
	v.visit("topics/far", "^(?!.*-1).*OFFLINE.*on node 3")
	v.look("topic-offline")
	v.visit("timeline?topic=far&key=k", "timeline is incomplete.*far/0 was not searched")
	v.ok(nil, v.admin.DeleteTopic(ctx, far))
	v.visit("overview", "No response from node 3. Reads and writes still work")
}

// postFromAnotherSite submits a form whose body is valid JSON, in the browser that holds the login.
func (v *tour) postFromAnotherSite() {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!DOCTYPE html><iframe name=result></iframe><form method=post target=result enctype=text/plain
			action="http://%s/api/records?topic=orders&partition=1"><input name='{"value":"' value='"}'></form>`, v.nodes[0].http)
	}))
	defer site.Close()
	v.open(site.URL)
	v.await(`document.querySelector("form[target] input")`)
	v.eval(`new Promise((done) => { document.querySelector("iframe").onload = () => done(); document.forms[0].submit() })`, nil)
	if end, err := v.admin.Offset(v.t.Context(), "orders", 1, client.End()); err != nil || end.Offset != 1 {
		v.t.Errorf("after the form, the partition ends at %d: %v", end.Offset, err)
	}
}

// dialogHelpers find the open dialog or else the page, and a button on it.
const dialogHelpers = `front = () => document.querySelector("dialog[open]") ?? document.querySelector("main");
		button = (label) => [...front().querySelectorAll("button")].find((b) => b.textContent === label && !b.disabled && b.checkVisibility());`
