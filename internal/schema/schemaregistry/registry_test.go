package schemaregistry

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/internal/schema/schemaregistry/registrytest"
	"github.com/teralog/teralog/sim/testenv"
)

type (
	version    = registrytest.Schema
	references = []registrytest.Reference
)

var avroString = registrytest.AvroString

// A pipeNet connects a Registry with a server in memory, so that the fake clock can advance.
type pipeNet struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (n *pipeNet) DialContext(_ context.Context, _, addr string) (net.Conn, error) {
	if addr != "registry.test:8081" {
		panic("the registry's client has dialled " + addr)
	}
	near, far := net.Pipe()
	select {
	case n.conns <- far:
		return near, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

func (n *pipeNet) Accept() (net.Conn, error) {
	select {
	case c := <-n.conns:
		return c, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

func (n *pipeNet) Close() error   { close(n.closed); return nil }
func (n *pipeNet) Addr() net.Addr { return &net.TCPAddr{} }

type rig struct {
	*registrytest.Fake
	t        testing.TB
	registry *Registry
}

func newRig(t testing.TB) *rig {
	r, network := &rig{Fake: new(registrytest.Fake), t: t}, &pipeNet{make(chan net.Conn), make(chan struct{})}
	server := &http.Server{Handler: http.StripPrefix("/base", r.Fake)}
	go server.Serve(network)
	r.registry = New(Config{Settings: Settings{URL: "http://registry.test:8081/base/"}, Dialer: network, Patience: time.Second})
	t.Cleanup(func() {
		r.registry.Close()
		server.Close()
	})
	return r
}

func inBubble(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) { test(newRig(t)) })
}

func (r *rig) page() *Decoder { return r.registry.Decoder(r.t.Context(), Budget{Wait: time.Second}) }

func (r *rig) command() *Decoder { return r.registry.Decoder(r.t.Context(), Budget{}) }

func describe(r Result) string {
	if r.Err != nil {
		return "error: " + r.Err.Error()
	}
	return strings.TrimSpace(fmt.Sprintf("%s %s %s", r.JSON, r.Schema.Type, r.Schema.Name))
}

// shows expects a result that begins with want, or with an empty want no result.
func (r *rig) shows(stored, want string) {
	r.t.Helper()
	r.showsFor(Subject{Topic: "t"}, stored, want)
}

func (r *rig) showsFor(of Subject, stored, want string) {
	r.t.Helper()
	if got := describe(r.page().Decode(of, []byte(stored))); !strings.HasPrefix(got, want) || want == "" && got != "" {
		r.t.Errorf("%q gives %s; want %s", stored, got, want)
	}
}

// field returns a length-delimited Protobuf field of less than 128 bytes.
func field(number byte, parts ...string) string {
	content := strings.Join(parts, "")
	return string([]byte{number<<3 | 2, byte(len(content))}) + content
}

// addProtobuf registers a file with the messages A {string s = 1} and B {C {dep.D d = 1}}, and the file that it imports.
func (r *rig) addProtobuf() (frame string) {
	const optionalString = "\x18\x01\x20\x01\x28\x09"
	imported := field(2, "dep") + field(4, field(1, "D"), field(2, field(1, "s"), optionalString))
	r.Add("dir/dep.proto", version{Type: "PROTOBUF", Text: base64.StdEncoding.EncodeToString([]byte(imported))}) // registered as a descriptor
	return r.Add("p", version{Type: "PROTOBUF", References: references{{Subject: "dir/dep.proto", Version: 1}}, Text: `syntax = "proto3";
		package shop; import "dir/dep.proto"; message A { string s = 1; } message B { message C { dep.D d = 1; } }`})
}

func TestFormats(t *testing.T) {
	inBubble(t, func(r *rig) {
		r.Add("city", version{Text: `{"type":"enum","name":"City","symbols":["Oslo"]}`})
		r.Add("address", version{Text: `{"type":"record","name":"Address","fields":[{"name":"city","type":"City"}]}`, References: references{{Subject: "city", Version: 1}}})
		order := r.Add("order", version{Text: `{"type":"record","name":"Order","fields":[{"name":"id","type":"string"},{"name":"to","type":"Address"}]}`,
			References: references{{Subject: "address", Version: 1}}})
		r.shows(order+avroString("o-1")+"\x00", `{"id":"o-1","to":{"city":"Oslo"}} AVRO Order`)
		r.shows(order+avroString("\x1b\x7f\u009b\u202eé")+"\x00", `{"id":"\u001b\u007f\u009b\u202eé"`)
		r.shows(order+avroString("o-1"), "error: schema 3: ")

		proto := r.addProtobuf()
		r.shows(proto+"\x00"+field(1, "x"), `{"s":"x"} PROTOBUF shop.A`)
		r.shows(proto+"\x04\x02\x00"+field(1, field(1, "y")), `{"d":{"s":"y"}} PROTOBUF shop.B.C`)
		for _, indexes := range []string{"", "\x01", "\x04\x02", "\x02\x01", "\xca\x01"} {
			r.shows(proto+indexes, "error: schema 5: the message indexes are invalid")
		}
		r.shows(proto+"\x02\x08", "error: schema 5: ")

		plain := r.Add("j", version{Type: "JSON", Text: `{"title":"Order"}`})
		r.shows(plain+"{ \"n\":\n12345678901234567890 }", `{"n":12345678901234567890} JSON Order`)
		r.shows(plain+"{]", "error: schema 6: invalid JSON")
		r.shows(plain+"\"\xff\"", "error: schema 6: the JSON is not UTF-8")
		r.shows(plain+strings.Repeat("[", 10_001)+strings.Repeat("]", 10_001), "error: schema 6: invalid JSON")

		for head, want := range map[string]string{order + "\x14abc": `{"id":"abc`, plain + `{"a":"b`: `{"a":"b`, proto + "\x00" + field(1, "x") + "\x12\x09": `{"s":"x"`} {
			if got := describe(r.page().DecodeHead(Subject{}, []byte(head))); !strings.HasPrefix(got, want) {
				r.t.Errorf("the head %q gives %s; want %s", head, got, want)
			}
		}

		r.shows(r.Add("b", version{Text: `"bytes"`})+"\x02A", `"AkE=" AVRO bytes`)

		events := r.Add("e", version{Text: `[{"type":"record","name":"shop.Placed","fields":[]},{"type":"record","name":"shop.Cancelled","fields":[]}]`})
		r.shows(events+"\x00", `{"Placed":{}} AVRO shop.Placed`)
		r.shows(events+"\x02", `{"Cancelled":{}} AVRO shop.Cancelled`)

		asked := r.Requests()
		for _, unframed := range []string{"", "text", "\x00\x00\x00\x01", "\x00\x00\x00\x00\x00\x00\x00\x2a", "\x00\xff\x00\x00\x01"} {
			r.shows(unframed, "")
		}
		r.shows(order+avroString("o-2")+"\x00", `{"id":"o-2"`)
		if r.Requests() != asked {
			r.t.Errorf("%d requests for unframed bytes and a known schema", r.Requests()-asked)
		}
	})
}

func TestUnusableSchemas(t *testing.T) {
	inBubble(t, func(r *rig) {
		f := func(v version, want string) {
			r.t.Helper()
			if got := describe(r.page().Decode(Subject{}, []byte(r.Add("s", v)+"\x00"))); !strings.Contains(got, want) {
				r.t.Errorf("got %s; want %s", got, want)
			}
		}
		f(version{Text: `"A"`, References: references{{Subject: "s", Version: 1}}}, "error: schema 1: ") // it refers to itself
		f(version{Type: "XML"}, `its type is "XML"`)
		f(version{Text: `"A"`, References: references{{Subject: "gone", Version: 2}}}, `version 2 of "gone": not in the registry`)
		f(version{Type: "PROTOBUF", Text: "message A {"}, "invalid .proto text: line 1")
		f(version{Text: strings.Repeat(" ", maxFetchBytes)}, "limit of 8")
		var many references
		for i := range maxReferences + 1 {
			r.Add("many", version{Text: `"int"`})
			many = append(many, registrytest.Reference{Subject: "many", Version: i + 1})
		}
		f(version{Text: `"int"`, References: many}, "limit of 256 references")
		r.shows(registrytest.Frame(9999), "error: schema 9999: not in the registry")
		if s := r.registry.Status(); s.Failure != nil || s.Failed != 0 {
			r.t.Errorf("single schemas count as failures of the registry: %+v", s)
		}
	})
}

func TestRefusals(t *testing.T) {
	inBubble(t, func(r *rig) {
		frame := r.Add("s", version{Text: `"string"`})
		f := func(status int, want string) {
			r.t.Helper()
			r.Instead(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Location", "http://elsewhere.test/") // which pipeNet would notice
				http.Error(w, "<html>", status)
			})
			time.Sleep(errorLifetime + 1)
			r.shows(frame, "error: the schema registry failed: "+want)
		}
		f(307, "status 307; redirects are not followed")
		f(401, "status 401; check schema-registry-user")
		f(404, "status 404; check the path")
		f(200, "its response is not that of a registry")
		if s := r.registry.Status(); s.Failure == nil || s.Failed != 4 {
			r.t.Errorf("got %+v; want 4 failures", s)
		}

		r.Instead(nil)
		time.Sleep(errorLifetime + 1)
		r.shows(frame+avroString("a"), `"a"`)
		if s := r.registry.Status(); s.Failure != nil {
			r.t.Errorf("the failure stays: %v", s.Failure)
		}

		// A schema that is due for a refresh outlasts an outage.
		r.Instead(http.NotFound)
		time.Sleep(schemaLifetime + 1)
		r.shows(frame+avroString("b"), `"b"`)
	})
}

func TestSlowRegistryDelaysOnce(t *testing.T) {
	inBubble(t, func(r *rig) {
		var frames []string
		for range 3 * maxFetches {
			frames = append(frames, r.Add("s", version{Text: `"string"`})+avroString("a"))
		}
		page := func() (decoded int, took time.Duration) {
			d, began := r.page(), time.Now()
			for _, stored := range frames {
				if d.Decode(Subject{}, []byte(stored)).Err == nil {
					decoded++
				}
			}
			return decoded, time.Since(began)
		}
		r.Instead(func(_ http.ResponseWriter, req *http.Request) { <-req.Context().Done() })
		var total time.Duration
		for range 30 { // over several time-outs of the requests
			_, took := page()
			total += took
			time.Sleep(2 * time.Second)
		}
		if total != time.Second {
			r.t.Errorf("a hung registry has delayed pages by %v in all; want 1s", total)
		}

		r.Instead(nil)
		time.Sleep(fetchTimeout)
		page() // its requests show that the registry is back
		synctest.Wait()
		if decoded, _ := page(); decoded != len(frames) {
			r.t.Errorf("afterwards %d of %d records are decoded", decoded, len(frames))
		}

		// Each response is in time, but together they exceed the page's budget.
		r.Instead(func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(300 * time.Millisecond)
			json.NewEncoder(w).Encode(version{Text: `"string"`})
		})
		time.Sleep(schemaLifetime + 1)
		if decoded, took := page(); took != time.Second || decoded != len(frames) {
			r.t.Errorf("a page took %v and decoded %d records; want 1s and all", took, decoded)
		}
		time.Sleep(time.Second)
	})
}

func TestBounds(t *testing.T) {
	testenv.Medium(t)
	inBubble(t, func(r *rig) {
		known := r.Add("s", version{Text: `"string"`}) + avroString("a")
		r.shows(known, `"a"`)
		for id := range uint32(1000) {
			r.shows(registrytest.Frame(1000+id), "error: ")
		}
		if r.Requests() != 1+2*maxErrors {
			r.t.Errorf("%d requests for data that only looks framed; want %d", r.Requests()-1, 2*maxErrors)
		}
		time.Sleep(errorLifetime + 1)

		unused := strings.Repeat("x", maxCacheBytes/5)
		for i := range maxCacheEntries + 6 {
			text := `["null"]`
			if i >= maxCacheEntries {
				text = `["null",{"type":"enum","name":"E","symbols":["` + unused + `"]}]`
			}
			r.showsFor(Subject{Topic: fmt.Sprint(i)}, r.Add(fmt.Sprint(i), version{Text: text})+"\x00", "null")
			asked := r.Requests()
			if r.shows(known, `"a"`); r.Requests() != asked {
				r.t.Fatal("a schema that is in use has been evicted")
			}
			if n, bytes := len(r.registry.entries), r.registry.bytes; n > maxCacheEntries || len(r.registry.accounts) > n || bytes > maxCacheBytes {
				r.t.Fatalf("the cache has %d entries and %d bytes", n, bytes)
			}
		}

		nulls := []byte(r.Add("s", version{Text: `{"type":"array","items":"null"}`}) + "\xd0\x0f\x00") // a thousand
		d := r.registry.Decoder(r.t.Context(), Budget{JSONBytes: 4000})
		if first, second := d.Decode(Subject{}, nulls), d.Decode(Subject{}, nulls); first.Err != nil || !errors.Is(second.Err, ErrUnavailable) {
			r.t.Errorf("got %v and %v; want a refusal after the first", first.Err, second.Err)
		}
	})
}

func FuzzDecode(f *testing.F) {
	r := newRig(f)
	frames := []string{r.addProtobuf(), r.Add("j", version{Type: "JSON"}), r.Add("a", version{Text: `{"type":"map","values":["null","string"]}`})}
	f.Add([]byte("\x04\x02\x00" + field(1, field(1, "\u009b"))))
	f.Add([]byte(`{"a":"` + "\u202e" + `"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, frame := range frames {
			text := r.registry.Decoder(t.Context(), Budget{}).Decode(Subject{}, append([]byte(frame), data...)).JSON
			if text != nil && (!json.Valid(text) || strings.ContainsAny(string(text), "\n\x1b\x7f\u009b\u202e")) {
				t.Fatalf("%q decodes to %q", data, text)
			}
		}
	})
}
