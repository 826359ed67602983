package integration

import (
	"bytes"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// A user without rights on the cluster works with its own topics, and the page asks for nothing that is denied.
func TestTeamConsole(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("a browser takes some seconds")
	}
	ctx, v := t.Context(), &tour{tab: openTab(t, 1280, 900)}
	password := testca.Write(t, t.TempDir(), "password", []byte("password"), 0o600)
	n := newConsoleNode(t, "auth=scram", "admin-password-file="+password, "allow-insecure-auth=true")
	admin, err := client.New(client.Options{Servers: []string{n.listen}, Credentials: &wire.Credentials{User: "admin", Password: "password"}})
	v.ok(nil, err)
	defer admin.Close()
	v.ok(nil, admin.CreateUser(ctx, wire.User{Name: "shop"}, "password"))
	v.ok(nil, admin.CreateACLs(ctx,
		wire.ACL{Principal: "shop", Type: wire.ResourceTopic, Name: "shop.", Prefixed: true, Op: wire.OpAll},
		wire.ACL{Principal: "shop", Type: wire.ResourceGroup, Name: "shop.", Prefixed: true, Op: wire.OpAll}))
	p, err := admin.NewProducer(client.ProducerOptions{})
	v.ok(p, err)
	for _, name := range []string{"shop.orders", "secret"} {
		v.ok(admin.CreateTopic(ctx, client.TopicSpec{Name: name}))
		v.ok(p.Produce(ctx, client.Record{Topic: name, Value: []byte("in " + name)}))
		v.ok(nil, admin.SetGroupOffsets(ctx, name+".readers", client.GroupOffset{Topic: name}))
	}

	v.ok(admin.CreateTopic(ctx, client.TopicSpec{Name: wire.DeadLetterTopic("secret.readers")}))

	v.open("http://shop:password@" + n.http + "/")
	v.await(`document.querySelector("nav").innerText.replace(/\s+/g, " ") === "Topics Records Timeline Groups Dead letters Delays Transactions"`)
	v.eval(`front = () => document.querySelector("main")`, nil)
	v.sees("^(?!.*(secret|dead-letter topic)).*shop.orders") // nor are others' topics counted as folded
	v.visit("topics/shop.orders", "shop.orders.readers")
	v.visit("records?topic=shop.orders&partition=0", "in shop.orders")
	v.visit("groups", "^(?!.*secret).*shop.orders.readers")
	v.visit("groups/shop.orders.readers", "shop.orders/0")
	for _, page := range []string{"dead-letters", "delays", "transactions"} {
		v.visit(page, "No ")
	}
	if complaints := v.complaints(); len(complaints) > 0 {
		t.Errorf("the browser complains: %q", complaints)
	}

	// Denials are recorded in order, so this one shows that the trail has caught up.
	(&consoleNode{t: t, http: "shop:password@" + n.http}).awaitText("/api/partitions?topic=secret", "DENIED")
	(&consoleNode{t: t, http: "admin:password@" + n.http}).awaitText("/api/audit?find=denied", "secret")
	v.ok(nil, admin.ReadAudit(ctx, time.Time{}, func(line []byte) error {
		if bytes.Contains(line, []byte(`"denied"`)) && !bytes.Contains(line, []byte("secret")) {
			t.Errorf("the page caused a denial: %s", line)
		}
		return nil
	}))
}
