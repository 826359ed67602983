package schemaregistry

import (
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/internal/schema/schemaregistry/registrytest"
	"github.com/teralog/teralog/sim/testenv"
)

func TestContexts(t *testing.T) {
	inBubble(t, func(r *rig) {
		// Both contexts have the same ids, and references with the same names.
		add := func(context, topic, symbol string) (value, key string) {
			r.Add(context+"inner", version{Text: `{"type":"enum","name":"Inner","symbols":["` + symbol + `"]}`})
			r.Add(context+"outer", version{Text: `{"type":"record","name":"Outer","fields":[{"name":"a","type":"Inner"}]}`, References: references{{Subject: "inner", Version: 1}}})
			value = r.Add(context+topic+"-value", version{Text: `"Outer"`, References: references{{Subject: "outer", Version: 1}}})
			key = r.Add(context+topic+"-key", version{Text: `{"type":"enum","name":"Key","symbols":["` + symbol + `"]}`})
			return value + "\x00", key + "\x00"
		}
		value, key := add("", "stock", "SKU")
		add(":.pay:", "payments", "EUR")

		r.showsFor(Subject{Topic: "stock"}, value, `{"a":"SKU"}`)
		r.showsFor(Subject{Topic: "payments"}, value, `{"a":"EUR"}`)
		r.showsFor(Subject{Topic: "elsewhere"}, value, `{"a":"SKU"}`) // as with RecordNameStrategy
		r.showsFor(keyOf("stock"), key, `"SKU"`)
		r.showsFor(keyOf("payments"), key, `"EUR"`)
		if keys, err := r.page().Keys("payments", "EUR"); err != nil || len(keys) != 1 || string(keys[0]) != key {
			r.t.Errorf("got %q, %v; want %q", keys, err, key)
		}
	})
}

// TestOptionalRequests has a registry without contexts, which also finds an id only without a subject.
func TestOptionalRequests(t *testing.T) {
	inBubble(t, func(r *rig) {
		r.Instead(func(w http.ResponseWriter, req *http.Request) {
			switch {
			case req.URL.Path == "/contexts":
				http.NotFound(w, req)
			case strings.HasPrefix(req.URL.Path, "/schemas") && strings.HasSuffix(req.URL.Path, "/versions"):
				w.WriteHeader(http.StatusForbidden)
			case req.URL.Query().Has("subject"):
				http.Error(w, `{"error_code":40403}`, http.StatusNotFound)
			default:
				r.Respond(w, req)
			}
		})
		r.shows(r.addProtobuf()+"\x00", "{} PROTOBUF shop.A")
		r.showsFor(keyOf("t"), r.Add("t-key", version{Text: `"int"`})+"\x02", "1")
	})
}

func TestRetries(t *testing.T) {
	inBubble(t, func(r *rig) {
		topics := 0
		f := func(times int32, fault http.HandlerFunc, wantErr error, wantWait time.Duration) {
			r.t.Helper()
			var requests atomic.Int32
			r.Instead(func(w http.ResponseWriter, req *http.Request) {
				if requests.Add(1) <= times {
					fault(w, req)
				} else {
					r.Respond(w, req)
				}
			})
			topics++
			began := time.Now()
			err := r.command().Decode(Subject{Topic: fmt.Sprint(topics)}, []byte(r.Add("s", version{Text: `"null"`}))).Err
			if waited := time.Since(began); !errors.Is(err, wantErr) || waited != wantWait {
				r.t.Errorf("got %v after %v; want %v after %v", err, waited, wantErr, wantWait)
			}
		}
		status := func(code int, retryAfter string) http.HandlerFunc {
			return func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Retry-After", retryAfter)
				w.WriteHeader(code)
			}
		}
		const ms = time.Millisecond

		f(1, status(503, time.Now().Add(7*time.Second).UTC().Format(http.TimeFormat)), nil, 7*time.Second)
		f(1, status(429, "20"), nil, 20*time.Second)
		f(1, status(429, "3600"), ErrUnavailable, 0)
		for _, code := range []int{408, 429, 502, 503, 504} {
			f(7, status(code, ""), nil, 12700*ms)
			f(8, status(code, ""), ErrUnavailable, 12700*ms)
		}
		f(2, status(500, ""), nil, 300*ms)
		f(3, status(500, ""), ErrUnavailable, 300*ms)
		f(1, status(401, ""), ErrUnavailable, 0)
		f(4, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, nil, 1500*ms)
		f(4, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "100") }, nil, 1500*ms)
		f(1, func(_ http.ResponseWriter, req *http.Request) { <-req.Context().Done() }, nil, requestTimeout+100*ms)
	})
}

func TestOutageDelaysCommandOnce(t *testing.T) {
	inBubble(t, func(r *rig) {
		r.Instead(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
		d, waited := r.command(), time.Duration(0)
		for id := range uint32(200) {
			began := time.Now()
			if err := d.Decode(Subject{Topic: "t"}, []byte(registrytest.Frame(1+id%10))).Err; !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "503") {
				r.t.Fatalf("got %v; want the status", err)
			}
			waited += time.Since(began)
			time.Sleep(time.Second)
		}
		if waited != 12700*time.Millisecond {
			r.t.Errorf("the command has waited for %v; want only the retries of one request", waited)
		}

		r.Instead(nil)
		time.Sleep(fetchTimeout)
		if err := d.Decode(Subject{Topic: "t"}, []byte(r.Add("s", version{Text: `"null"`}))).Err; err != nil {
			r.t.Errorf("afterwards: %v", err)
		}
	})
}

func TestTopicsAreIsolated(t *testing.T) {
	inBubble(t, func(r *rig) {
		r.Instead(func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Query().Get("subject") == "hung-value" {
				<-req.Context().Done()
			} else {
				r.Respond(w, req)
			}
		})
		for id := range uint32(2 * maxErrors) {
			r.showsFor(Subject{Topic: "hung"}, registrytest.Frame(1000+id), "error: the schema registry has not responded")
			r.showsFor(Subject{Topic: "binary"}, registrytest.Frame(1000+id), "error: ")
		}
		if err := r.page().Decode(Subject{Topic: "binary"}, []byte(registrytest.Frame(999))).Err; err != errResting || !errors.Is(err, ErrUnavailable) {
			r.t.Errorf("got %v; want %v", err, errResting)
		}
		r.shows(r.Add("t-value", version{Text: `"null"`}), "null")
	})
}

func TestManyReferences(t *testing.T) {
	inBubble(t, func(r *rig) {
		r.Instead(func(w http.ResponseWriter, req *http.Request) {
			time.Sleep(100 * time.Millisecond)
			r.Respond(w, req)
		})
		f := func(isChain bool, want time.Duration) {
			r.t.Helper()
			var all references
			for i := range 60 {
				v := version{Text: fmt.Sprintf(`{"type":"fixed","name":"F%d","size":0}`, i), References: all}
				ref := registrytest.Reference{Subject: fmt.Sprint(isChain, i), Version: 1}
				if isChain {
					all = references{ref}
				} else {
					v.References, all = nil, append(all, ref)
				}
				r.Add(ref.Subject, v)
			}
			began := time.Now()
			got := r.command().Decode(Subject{Topic: "t"}, []byte(r.Add("t-value", version{Text: `"F0"`, References: all})))
			if took := time.Since(began); got.Err != nil || took != want {
				r.t.Errorf("got %v after %v; want a result after %v", got.Err, took, want)
			}
		}
		f(false, time.Second)
		f(true, 6200*time.Millisecond)
	})
}

func TestOneLargeFetchAtATime(t *testing.T) {
	inBubble(t, func(r *rig) {
		var sent atomic.Int32
		r.Instead(func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Query().Get("subject") != "t-value" {
				w.Write(make([]byte, 4*smallFetchBytes)) // returns once the client has read it
				sent.Add(1)
				<-req.Context().Done()
			}
			r.Respond(w, req)
		})
		var pages sync.WaitGroup
		for i := range maxFetches - 1 {
			pages.Go(func() { r.page().Decode(Subject{Topic: fmt.Sprint(i)}, []byte(registrytest.Frame(9))) })
		}
		pages.Wait()
		synctest.Wait()
		if sent.Load() != 1 {
			r.t.Errorf("%d large responses are in memory", sent.Load())
		}
		r.shows(r.Add("t-value", version{Text: `"null"`}), "null")
	})
}

// TestMemoryEstimates expects a schema to keep no more alive than the cache counts for it.
func TestMemoryEstimates(t *testing.T) {
	testenv.Medium(t)
	f := func(format, before, item, after string) {
		t.Helper()
		var text strings.Builder
		for i := range 5000 {
			fmt.Fprintf(&text, item, i+1)
		}
		d := document{SchemaType: format, Schema: before + text.String() + after}
		var first, second runtime.MemStats
		runtime.GC()
		runtime.GC() // the second empties the pools
		runtime.ReadMemStats(&first)
		s, err := new(Registry).parse(d, nil)
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&second)
		if used := int(second.HeapAlloc) - int(first.HeapAlloc); err != nil || used > s.memory() {
			t.Errorf("%s: %v; it uses %d bytes, and is counted as %d", item, err, used, s.memory())
		}
		runtime.KeepAlive(d)
	}
	f(formatAvro, `{"type":"record","name":"R","fields":[`, `{"name":"f%d","type":["null","int"]},`, `{"name":"z","type":"int"}]}`)
	f(formatAvro, `[`, `{"type":"enum","name":"E%d","symbols":["A"]},`, `"int"]`)
	f(formatProtobuf, "message M {", "int32 f%d = %[1]d;", "}")
	f(formatProtobuf, "message M {", "map<int32, M> f%d = %[1]d;", "}")
	f(formatProtobuf, "", "message M%d { enum E { A = 0; } }", "")
	f(formatProtobuf, "", "message M%d { M1 a = 1; }", "")
}
