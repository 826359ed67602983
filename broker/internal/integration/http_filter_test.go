package integration

import (
	"context"
	"errors"
	"net/url"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const filteredOrders = `[{"key":"o-1","value":{"customer":"c-1"},"headers":{"tenant":"7"}}, {"key":"o-2","value":{"customer":"c-2"},"headers":{"tenant":"7"}},
	{"key":"o-3","value":"{broken"}, {"key":"o-4","value":{"customer":"c-1"},"headers":{"tenant":"7"}}]`

func TestFilterOverHTTP(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		u := s.web(2, "admin")
		u.post("topics", `{"topic":"shop","settings":{"index.keys":"on"}}`, 200)
		u.post("records?topic=shop", filteredOrders, 200)
		u.post("records?topic=shop&delay=1h", filteredOrders, 200)
		o := client.HandlerOptions{Group: "pay", Topics: []string{"shop"}, Range: client.Range{To: client.End()}}
		s.want(nil, s.admin.Handle(ctx, o, func(context.Context, client.Delivery) error { return errors.New("no") }))

		const customer, broken = "&filter=value.customer=c-1", `"undecoded":{"records":1,`
		for _, path := range []string{"fetch?topic=shop", "records?topic=shop", "records?topic=shop&before=9", "lookup?topic=shop", "lookup/delays?topic=shop", "dead-letters?topic=_dlq.pay"} {
			u.get(path+customer, 200, "o-1", "!o-2", "!o-3", "o-4", broken, `!"complete":true`)
			u.get(path+customer+"&filter=header.tenant=7", 200, "o-1", "!o-2", "o-4", "!undecoded")
			u.get(path+customer+"&filter=key=o-4", 200, "!o-1", "o-4", "!undecoded")
			u.get(path+"&filter=customer=c-1", 400, "unknown field")
			u.get(path+"&filter=", 400, "every record would match")
		}
		u.get("records?topic=shop&filter=key=o-4", 200, `"indexed":true`)
		u.get("lookup?topic=shop&filter=key=o-4", 200, `"indexed":true`, `"complete":true`)
		u.get("dead-letters?topic=_dlq.pay&filter=topic=shop&filter=offset=1&filter=reason=no", 200, "!o-1", "o-2")

		for path, subject := range map[string]string{"dead-letters/discard": `{"group":"pay",`, "delays/cancel": `{"topic":"shop",`} {
			u.post(path, subject+`"filter":["value.customer=c-1"]}`, 400, "the JSON is invalid", `"indefinite":false`)
			u.post(path, subject+`"filter":[]}`, 400, "no condition")
			u.post(path, subject+`"filter":["value.customer=c-1","header.tenant=7"]}`, 200, " 2 ")
		}
		u.get("dead-letters?topic=_dlq.pay", 200, "!o-1", "o-2", "o-3", "!o-4")
		u.get("delays?topic=shop", 200, "!o-1", "o-2", "o-3", "!o-4")

		// A count would tell what the records contain.
		s.want(nil, s.admin.CreateUser(ctx, wire.User{Name: "writer"}, canary))
		s.want(nil, s.admin.CreateACLs(ctx, wire.ACL{Principal: "writer", Type: wire.ResourceTopic, Name: "shop", Op: wire.OpWrite}))
		s.web(2, "writer").post("delays/cancel?dry_run=true", `{"topic":"shop","filter":["c-2"]}`, 403)
	})
}

func TestFilterInTheConsole(t *testing.T) {
	testenv.Medium(t)
	v := &tour{tab: openTab(t, 1280, 900)}
	s := newAvroShop(t, 1)
	s.load()
	v.open("http://" + s.nodes[0].http + "/")
	v.await(`document.querySelector("nav [data-part=delays]")`)
	v.eval(helpers+dialogHelpers, nil)
	search := func(page, condition, pattern string) {
		t.Helper()
		v.visit(page, "Filter")
		v.eval(`front().querySelector("[name=filter]").focus()`, nil)
		v.call("Input.insertText", map[string]string{"text": condition}, nil)
		v.click("Show")
		v.sees(pattern)
	}

	search("records?topic=shop&partition=0&at=oldest", "value.state=paid", `1 record could not be read.*schema 9.* 1 of 5 examined.*"paid"`)
	v.look("records-filter")
	search("dead-letters/_dlq.pay", "value.state=paid", `Value shop/0@2 `)
	v.click("Discard all that match")
	v.confirm("Discard 1 dead letter", "Discard", "Discarded 1 letter")
	search("delays/shop", "value.state=expired", `Value [^{]* o-1 \{"state":"expired"[^{]*$`)
	v.click("Cancel all that match")
	v.confirm("Cancel 1 pending record", "Cancel the records", "Cancelled 1 of 1")
	v.visit("delays/shop?filter="+url.QueryEscape("value.state~long"), `"longg`)
}
