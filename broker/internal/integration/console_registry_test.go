package integration

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/schemaregistry/registrytest"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// An avroShop has the topic shop. The key o-1 is stored under two schemas and as plain text,
// and has two dead letters and two delayed records.
type avroShop struct {
	*apiUser
	registry *registrytest.Fake
}

func newAvroShop(t *testing.T, brokers int, settings ...wire.Setting) avroShop {
	registry, text := new(registrytest.Fake), registrytest.AvroString
	server := httptest.NewServer(registry)
	t.Cleanup(server.Close)
	key := registry.Add("shop-key", registrytest.Schema{Text: `"string"`})
	laterKey := registry.Add("shop-key", registrytest.Schema{Text: `{"type":"string","avro.java.string":"String"}`})
	order := registry.Add("shop-value", registrytest.Schema{Text: `{"type":"record","name":"shop.Order","fields":[{"name":"state","type":"string"},` +
		`{"name":"id","type":"long"},{"name":"total","type":{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}}]}`})
	record := func(key, state string) client.Record {
		const largestLong, total = "\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01", "\x04\x04\xce"
		return client.Record{Topic: "shop", Key: []byte(key), Value: []byte(order + text(state) + largestLong + total)}
	}

	s, ctx := avroShop{newAPIUser(t, brokers, inproc.Settings("schema-registry="+server.URL, "http-actions=local")), registry}, t.Context()
	s.ok(s.admin.CreateTopic(ctx, client.TopicSpec{Name: "shop", Partitions: 1, Settings: settings}))
	s.write(record(key+text("o-1"), "new "+markup+unseen))
	s.write(client.Record{Topic: "shop", Key: []byte(key + text("o-2")), Value: []byte(registrytest.Frame(9))})
	s.write(record(laterKey+text("o-1"), "paid"))
	s.write(record("o-1", "shipped"))
	s.write(record(key+text("o-1"), "returned"))
	s.ok(nil, s.producer.Flush(ctx))
	s.ok(s.producer.ScheduleAll(ctx, []client.DelayedRecord{
		{Record: record(key+text("o-1"), "expired"), After: time.Hour},
		{Record: record(laterKey+text("o-1"), "long"+strings.Repeat("g", 2000)), After: 2 * time.Hour}, // the coordinator returns its head
	}))
	o := client.HandlerOptions{Group: "pay", Topics: []string{"shop"}, Range: client.Range{To: client.End()}}
	s.ok(nil, s.admin.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
		if d.Value[0] != 0 {
			t.Errorf("a handler got %q instead of the stored bytes", d.Value)
		}
		if d.Offset == 0 || d.Offset == 2 {
			return client.Permanent(errors.New("declined"))
		}
		return nil
	}))
	if registry.Requests() != 0 {
		t.Errorf("writes and reads have made %d requests to the registry", registry.Requests())
	}
	return s
}

// load lets the brokers fetch the schemas, which on a slow machine takes longer than a page waits.
func (s avroShop) load() {
	for _, n := range s.nodes {
		for _, want := range []string{`"id":1`, `"id":2`, `"id":3`, "not in the registry"} {
			n.awaitText("/api/records?topic=shop", want)
		}
		n.awaitText("/api/lookup?topic=shop&key=o-1", `"framed":true`)
	}
}

func (s avroShop) searches(query string, want ...wire.Offset) {
	s.t.Helper()
	for _, direction := range []string{"", "&before=99"} {
		if got, _ := s.follow("/api/records?topic=shop&partition=0&"+query+direction, nil); !reflect.DeepEqual(got[0], want) {
			s.t.Errorf("%s%s finds %v; want %v", query, direction, got[0], want)
		}
	}
}

func TestConsoleDecodes(t *testing.T) {
	testenv.Medium(t)
	for _, index := range []string{"on", "off"} {
		s := newAvroShop(t, 2, wire.Setting{Key: "index.keys", Value: index})
		s.load()
		n := s.nodes[0]
		n.awaitText("/api/records?topic=shop&offset=2&limit=1",
			`"decoded":{"json":"{\"state\":\"paid\",\"id\":9223372036854775807,\"total\":\"12.30\"}","schema":{"id":3,"type":"AVRO","name":"shop.Order"}}`)
		n.awaitText("/api/value?topic=shop&offset=2&form=json", `{"state":"paid",`)
		n.awaitText("/api/value?topic=shop&offset=2", "\x08paid")
		s.searches("key=o-1", 0, 2, 3, 4)
		s.searches("key=*-2", 1)
		s.searches("value="+url.QueryEscape(`*"state":"paid"*`), 2)
		n.awaitText("/api/records?topic=shop&value=*x*", `"undecoded":{"records":1,"why":"shop/0@1: schema 9: not in the registry"}`)

		// The brokers take turns, and continue each other's cursors through the key's three forms.
		s.finds("topic=shop&key=o-1&limit=1", places{0: {0, 4, 2, 3}}, nil)
		s.finds("topic=shop&key=o-1", places{0: {0, 4, 2, 3}}, nil)
		s.finds("topic=shop&key=6f2d31&encoding=hex", places{0: {3}}, nil)
		if got, _ := s.follow("/api/lookup?topic=_dlq.pay&key=o-1&key-topic=shop", nil); len(got[0]) != 2 {
			t.Errorf("found the dead letters %v; want 2", got)
		}

		n.awaitText("/api/dead-letters?topic=_dlq.pay", `{\"state\":\"paid\"`)
		n.awaitText("/api/records?topic=_dlq.pay&key=o-1", `{\"state\":\"paid\"`)
		n.awaitText("/api/delays", `"json":"\"o-1\""`)
		n.awaitText("/api/delays?topic=shop&key=o-1", `"schema":{"id":2,`)
		n.awaitText("/api/lookup/delays?topic=shop&key=o-1", `{\"state\":\"expired\"`)
		n.awaitText("/api/lookup/delays?topic=shop&key=o-1", `ggg","cut":true,"schema"`)
	}
}

func TestConsoleWithoutItsRegistry(t *testing.T) {
	s := newAvroShop(t, 1)
	s.registry.Instead(http.NotFound)
	n := s.nodes[0]
	n.awaitText("/api/records?topic=shop", `"undecoded":"the schema registry failed: status 404`)
	n.awaitText("/api/lookup?topic=shop&key=o-1", `"keys_unknown":"the schema registry failed`)
	if got, last := s.follow("/api/lookup?topic=shop&key=o-1", nil); len(got[0]) != 1 || last.Complete {
		t.Errorf("got %v, ending with %+v; want the plain key, and not complete", got, last)
	}
	n.awaitText("/api/health", "schema_registry_failing")
	n.awaitText("/metrics", `teralog_schema_registry_fetches_total{outcome="failed"}`)
}

func TestTimelineOfAnAvroOrder(t *testing.T) {
	testenv.Medium(t)
	v := &tour{tab: openTab(t, 1280, 900)}
	s := newAvroShop(t, 1)
	s.load()
	v.open("http://" + s.nodes[0].http + "/")
	v.await(`document.querySelector("nav [data-part=delays]")`)
	v.eval(helpers+`front = () => document.querySelector("main")`, nil)

	v.visit("timeline?topic=shop&key=o-1", "search is complete: 4 records")
	v.sees(`o-1 \{"state":"new ` + markup + spelt + `","id":9223372036854775807,"total":"12.30"\}.* pay: dead letter .*"paid".*"shipped".*"returned"`)
	v.sees(`Dead letters .*pay 0/0 1 declined \{"state":"new .*\(Avro shop.Order, schema 3\).*pay 0/2 .*Pending delays .*o-1 \{"state":"expired".*"longg+…`)
	v.eval(`front().querySelector(".record").open = true`, nil)
	v.sees(`"id": 9223372036854775807, "total": "12.30" \} Avro shop.Order, schema 3; download the JSON`)
	v.eval(`[...front().querySelectorAll(".decoded details")].at(-1).open = true`, nil)
	v.sees(`Stored bytes 000000 00 00 00 00 03 .*download`)
	v.look("timeline-avro")

	v.visit("records?topic=shop&partition=0&at=offset&offset=1&filter=%09", "o-2 00 00 00 00 09")
	v.eval(`front().querySelector(".record").open = true`, nil)
	v.sees("Not decoded: schema 9: not in the registry")
	v.visit("dead-letters/_dlq.pay", `o-1 [^{]*\{"state":"paid"`)
	v.visit("delays", "shop/0 o-1 ")
}
