package recordfilter

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/internal/schema/schemaregistry/registrytest"
	"github.com/teralog/teralog/wire"
)

func parse(t *testing.T, conditions ...string) Filter {
	t.Helper()
	f, err := ParseAll(Letter, conditions)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// outcome returns true, false or the error.
func outcome(f Filter, d *schemaregistry.Decoder, r *Record) string {
	reader := Reader{Decoder: d}
	reader.Reset(r)
	selected, err := f.Matches(&reader)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(selected)
}

func TestMembersOfJSON(t *testing.T) {
	f := func(value, condition, want string) {
		t.Helper()
		if got := outcome(parse(t, condition), nil, &Record{Value: []byte(value)}); got != want {
			t.Errorf("%s in %q: %s, want %s", condition, value, got, want)
		}
	}

	f(`{"customer":"c-1"}`, "value.customer=c-1", "true")
	f(`{"customer":"c-10"}`, "value.customer=c-1", "false")
	f(`{"customer":"c-10"}`, "value.customer~c-1", "true")
	f(`{"note":{"customer":"c-1"}}`, "value.customer=c-1", "false")
	f(`{"customers":"c-1"}`, "value.customer=c-1", "false")
	f("\uFEFF {\n \"a\" : { \"b\" : \"\\u00fc\" } }\r\n", "value.a.b=ü", "true")
	f(`{"\u0061":"x=y"}`, "value.a=x=y", "true")
	f(`{"a.b":1}`, "value.a.b=1", "true")
	f(`{"a":1,"a":2}`, "value.a=2", "true")
	f(`{"a":""}`, "value.a=", "true")
	f(`{}`, "value.a=", "false")
	f(`{"a":null}`, "value.a=null", "true")
	f(`{"a":12.30}`, "value.a=12.3", "true")
	f(`{"a":120}`, "value.a=12", "false")
	f(`{"a":120}`, "value.a=120.0", "true")
	f(`{"a":"12.30"}`, "value.a=12.3", "false")
	f(`{"a":9007199254740993}`, "value.a=9007199254740992", "false")
	f(`{"tags":["x","gift"]}`, "value.tags=gift", "true")
	f(`{"items":[{"sku":"a"},{"sku":"b"}]}`, "value.items.sku=b", "true")
	f(`{"items":[{"sku":"a"},{"sku":"b"}]}`, "value.items.0.sku=b", "false")
	f(`{"items":[{"sku":"a"},{"sku":"b"}]}`, "value.items[1].sku=b", "true")
	f(`{"items":[]}`, "value.items.7=b", "false")
	f(`[{"a":1}]`, "value.a=1", "true")
	f(`{"a":`+strings.Repeat("[", 5000)+"1"+strings.Repeat("]", 5000)+"}", "value.a=2", "false")
	f(`plain text`, "value.a=1", "false")
	f(``, "value.a=1", "false")
	f(`{"a":1`, "value.a=1", errInvalid.Error())
	f(`{"a":1} {"a":2}`, "value.a=2", errInvalid.Error())
	f("\x08\x01", "value.a=1", errBinary.Error())
	f(registrytest.Frame(1)+"x", "value.a=1", errNoRegistry.Error())
}

func TestOtherFields(t *testing.T) {
	r := &Record{Topic: "orders", Partition: 3, Offset: 42, Time: 1_700_000_000_000, Reason: "declined", Key: []byte("\x00\xff"), Value: []byte("{broken"),
		Headers: []wire.Header{{Key: []byte("a.b"), Value: []byte("1")}, {Key: []byte("a.b"), Value: []byte("2")}, {Key: []byte("null")}}}
	f := func(want string, conditions ...string) {
		t.Helper()
		if got := outcome(parse(t, conditions...), nil, r); got != want {
			t.Errorf("%q: %s, want %s", conditions, got, want)
		}
	}

	f("true")
	f("true", "topic=orders", "partition=3", "offset=42", "time~2023-11-14T22:13", "reason~clin", "header.a.b=2", "header.null=", "key-hex=00:FF")
	f("true", "clin", "broken")
	f("true", `key="\x00\xff"`, `key={"base64":"AP8="}`) // as the commands show it
	f("false", "offset=4")
	f("false", "header.other=")
	f(errInvalid.Error(), "value.a=1", "offset=42")
	f("false", "value.a=1", "offset=4") // decided by the other condition
}

func TestRefusedConditions(t *testing.T) {
	for _, text := range []string{"", "value~", "valu=1", "Value.a=1", "value.=1", "topic.a=1", "key-hex=zz", "reason=x",
		"value.a = 1", "value.a!=1", "value.a>=1", "value.a>100", "value.a==1", "header.a ~x"} {
		if _, err := Parse(Stored, text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
	if _, err := Parse(Delayed, "offset=1"); err == nil {
		t.Error("a delayed record has an offset")
	}
}

func newDecoder(t *testing.T, fake *registrytest.Fake) *schemaregistry.Decoder {
	server := httptest.NewServer(fake)
	t.Cleanup(server.Close)
	registry := schemaregistry.New(schemaregistry.Config{URL: server.URL, Dialer: new(net.Dialer)})
	t.Cleanup(registry.Close)
	return registry.Decoder(t.Context(), schemaregistry.Budget{})
}

func TestUndecidedRecordsAreCountedOnce(t *testing.T) {
	fake := new(registrytest.Fake)
	order := fake.Add("t-value", registrytest.Schema{Text: `{"type":"record","name":"Order","fields":[{"name":"state","type":"string"}]}`})
	s := Selector{Filter: parse(t, "value.state=paid"), Decoder: newDecoder(t, fake)}
	for range 2 {
		for i, value := range []string{order + registrytest.AvroString("paid"), order + "\x7f", registrytest.Frame(9)} {
			if selected, err := s.SelectsAt(wire.Offset(i), &Record{Topic: "t", Offset: wire.Offset(i), Value: []byte(value)}); selected != (i == 0) || err != nil {
				t.Errorf("record %d: %v, %v", i, selected, err)
			}
		}
	}
	if err := s.Undecided.Err(); err == nil || !strings.Contains(err.Error(), "2 records could not be read; the first: t/0@1") {
		t.Errorf("got %v", err)
	}
	fake.Instead(http.NotFound)
	if _, err := s.Selects(&Record{Topic: "t", Value: []byte(registrytest.Frame(8))}); !errors.Is(err, schemaregistry.ErrUnavailable) {
		t.Errorf("without the registry: %v", err)
	}
}

func TestDelegated(t *testing.T) {
	fake := new(registrytest.Fake)
	fake.Add("t-key", registrytest.Schema{Text: `"string"`})
	f := func(d *schemaregistry.Decoder, topic, want string, conditions ...string) {
		t.Helper()
		got, err := parse(t, conditions...).Delegated(d, topic)
		if fmt.Sprintf("%q", got) != want || err != nil {
			t.Errorf("%q: %q, %v; want %s", conditions, got, err, want)
		}
	}
	decoder := newDecoder(t, fake)

	f(nil, "t", `[{"" []}]`, "value.a=1", "key~k", "key.id=1", "key=")
	f(nil, "t", `[{"k" [{"a" "1"} {"b" ""}]}]`, "header.a=1", "key=k", "header.b~2")
	f(decoder, "t", `[{"\x00\x00\x00\x00\x01\x02k" []} {"k" []}]`, "key=k")
	f(decoder, "t", `[{"k" []}]`, "key-hex=6b")
	f(decoder, wire.DeadLetterTopic("g"), `[{"" []}]`, "key=k")
}

// FuzzDelegated checks that the brokers' part of a filter drops no record that the whole selects.
func FuzzDelegated(f *testing.F) {
	f.Add("key=k", "header.a~1", []byte("k"), []byte(`{"a":[1]}`), []byte("12"))
	f.Add("value.a.0=1", "header.a=", []byte(nil), []byte(`{"a":[1]}`), []byte(nil))
	f.Fuzz(func(t *testing.T, first, second string, key, value, header []byte) {
		filter, err := ParseAll(Stored, []string{first, second})
		r := &Record{Key: key, Value: value, Headers: []wire.Header{{Key: []byte("a"), Value: header}}}
		if err != nil || outcome(filter, nil, r) != "true" {
			return
		}
		delegated, _ := filter.Delegated(nil, "t")
		matching := 0
		for _, d := range delegated {
			if d.Matches(&r.Record) {
				matching++
			}
		}
		if matching != 1 {
			t.Errorf("%d of %q match", matching, delegated)
		}
	})
}
