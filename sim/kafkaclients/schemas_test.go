package kafkaclients

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/teralog/teralog/internal/testkit/launch"
)

// TestSchemaRegistry checks that consume prints what Confluent's deserializers decode.
// The registry is Apicurio's, and keeps its schemas in the same broker.
func TestSchemaRegistry(t *testing.T) {
	require(t, "java", "python3")
	if os.Getenv("APICURIO_DIR") == "" {
		t.Skip("APICURIO_DIR is not set; .ci/full schemas installs the registry")
	}
	packages := t.TempDir()
	if out, err := exec.Command("python3", "-m", "pip", "install", "-q", "--no-compile", "--target", packages, "-r", "testdata/schemas/requirements.txt").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c := startCluster(t, 1)
	c.env = append(c.env, "PYTHONPATH="+packages)
	for _, topic := range []string{"avro", "plain-keys", "mixed-keys", "events", "by-record", "protobuf", "proto-text", "json", "payments"} {
		c.teralog("", "topic create "+topic)
	}
	inBroker := []string{"-Dapicurio.storage.kind=kafkasql", "-Dapicurio.kafkasql.bootstrap.servers=" + c.bootstrap, "-Dapicurio.kafkasql.consumer.poll.timeout=1000"}
	registry, url := c.startRegistry(inBroker...)
	_, payments := c.startRegistry()
	withContexts := c.contextProxy(url, payments)
	var written map[string][]map[string]any
	c.must(exactDecoder(c.run("", "python3", "-B", "testdata/schemas/write.py", c.bootstrap, url, withContexts)).Decode(&written))
	for _, topic := range []string{"payments", "avro"} {
		c.checkDecoded(written[topic], topic, "--schema-registry", withContexts)
	}
	c.checkDecoded(written["payments"], "payments", "--schema-registry", withContexts+"/contexts/.pay")
	delete(written, "payments")

	// The registry has no other storage than the broker.
	before := subjects(url)
	c.must(registry.Kill())
	_, url = c.startRegistry(inBroker...)
	c.eventually("the registry to reload its schemas", func() bool { return slices.Equal(subjects(url), before) })

	for topic, want := range written {
		c.checkDecoded(want, topic, "--schema-registry", url)
	}
	find := func(topic string, key any) {
		want := slices.DeleteFunc(slices.Clone(written[topic]), func(r map[string]any) bool { return r["key"] != key })
		c.equal(fmt.Sprintf("the key %v was written", key), len(want) > 0, true)
		c.checkDecoded(want, topic, "--schema-registry", url, "--key", fmt.Sprint(key))
	}
	find("avro", "o-17") // includes the tombstone
	find("avro", "Grüße, 世界 🚚")
	find("protobuf", json.Number("42"))
	find("protobuf", json.Number("9007199254740993"))
	find("protobuf", json.Number("-9223372036854775808"))
	c.checkDecoded(written["events"][:1], "events", "--schema-registry", url, "--key", `{"id":1001}`)

	c.checkDecoded(written["avro"], "avro", "--schema-registry", c.faultyProxy(url))
}

// faultyProxy returns the URL of a proxy that fails each request the first time, in one of several ways.
func (c *cluster) faultyProxy(registry string) string {
	target, err := neturl.Parse(registry)
	c.must(err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	statuses := []int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout, 0}
	var faults atomic.Int64
	var failed sync.Map // by request URI
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, isRetry := failed.LoadOrStore(r.RequestURI, true); isRetry {
			proxy.ServeHTTP(w, r)
			return
		}
		switch status := statuses[int(faults.Add(1)-1)%len(statuses)]; status {
		case 0:
			panic(http.ErrAbortHandler) // breaks the connection
		case http.StatusTooManyRequests:
			w.Header().Set("Retry-After", "1")
			fallthrough
		default:
			w.WriteHeader(status)
		}
	}))
	c.Cleanup(server.Close)
	return server.URL
}

// contextProxy returns the URL of a proxy that joins two registries, whose ids repeat, as the default
// context and the context .pay. Apicurio has no contexts, so the proxy chooses as Confluent's registry does.
func (c *cluster) contextProxy(standard, pay string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/contexts" {
			io.WriteString(w, `[".",".pay"]`)
			return
		}
		path, inContext := strings.CutPrefix(r.URL.Path, "/contexts/.pay")
		target := standard
		if inContext || strings.Contains(path, ":.pay:") || slices.Contains(subjects(pay), r.URL.Query().Get("subject")) {
			target = pay
		}
		to, _ := neturl.Parse(target)
		r.URL.Path, r.URL.RawPath = strings.Replace(path, ":.pay:", "", 1), ""
		httputil.NewSingleHostReverseProxy(to).ServeHTTP(w, r)
	}))
	c.Cleanup(server.Close)
	return server.URL
}

// startRegistry returns the URL of Apicurio's Confluent-compatible API. Without properties, it stores in memory.
func (c *cluster) startRegistry(properties ...string) (*launch.Process, string) {
	args := append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx600m", "-Dquarkus.otel.sdk.disabled=true"}, properties...)
	addrs := c.freeAddresses(2)
	for i, listener := range []string{"http", "management"} {
		host, port, _ := net.SplitHostPort(addrs[i])
		args = append(args, "-Dquarkus."+listener+".host="+host, "-Dquarkus."+listener+".port="+port)
	}
	p := c.background(exec.Command("java", append(args, "-jar", filepath.Join(os.Getenv("APICURIO_DIR"), "quarkus-run.jar"))...))
	url := "http://" + addrs[0] + "/apis/ccompat/v7"
	c.eventually("the registry", func() bool {
		select {
		case <-p.Exited:
			c.Fatalf("the registry ended: %v", p.Err)
		default:
		}
		return subjects(url) != nil
	})
	return p, url
}

// subjects returns nil unless the registry responds.
func subjects(url string) (names []string) {
	resp, err := (&http.Client{Timeout: patience}).Get(url + "/subjects")
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	if json.NewDecoder(resp.Body).Decode(&names) != nil {
		return nil
	}
	slices.Sort(names)
	return names
}

// checkDecoded runs consume with args. In want, true stands for the text of an error.
func (c *cluster) checkDecoded(want []map[string]any, args ...string) {
	c.Helper()
	lines := exactDecoder(c.run("", binary, append([]string{"consume", "--until-end", "-o", "jsonl"}, args...)...))
	var all []string
	for i, record := range want {
		var got map[string]any
		if err := lines.Decode(&got); err != nil {
			c.Fatalf("consume %q: record %d of %d: %v", args, i, len(want), err)
		}
		maps.DeleteFunc(got, func(field string, _ any) bool {
			return !strings.HasPrefix(field, "key") && !strings.HasPrefix(field, "value")
		})
		for _, field := range []string{"keyError", "valueError"} {
			if reason, _ := got[field].(string); reason != "" && record[field] == true {
				got[field] = true
			}
		}
		all = append(all, differences(fmt.Sprint("record ", i), got, record)...)
	}
	if lines.Decode(new(any)) != io.EOF {
		all = append(all, "further output after the last record")
	}
	if len(all) > 0 {
		c.Errorf("consume %q: %d differences, first:\n%s", args, len(all), strings.Join(all[:min(len(all), 20)], "\n"))
	}
}

// exactDecoder keeps numbers as text.
func exactDecoder(text string) *json.Decoder {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	return d
}

// differences compares decoded JSON. Numbers may differ in notation, but not in value or in the sign of zero.
func differences(path string, got, want any) (all []string) {
	switch w := want.(type) {
	case map[string]any:
		if g, ok := got.(map[string]any); ok {
			for _, name := range slices.Sorted(maps.Keys(g)) {
				if _, ok := w[name]; !ok {
					all = append(all, fmt.Sprintf("%s.%s: got %#v, want no such field", path, name, g[name]))
				}
			}
			for _, name := range slices.Sorted(maps.Keys(w)) {
				if value, ok := g[name]; ok {
					all = append(all, differences(path+"."+name, value, w[name])...)
				} else {
					all = append(all, fmt.Sprintf("%s.%s is missing", path, name))
				}
			}
			return all
		}
	case []any:
		if g, ok := got.([]any); ok && len(g) == len(w) {
			for i := range w {
				all = append(all, differences(fmt.Sprintf("%s[%d]", path, i), g[i], w[i])...)
			}
			return all
		}
	case json.Number:
		if g, ok := got.(json.Number); ok {
			x, _ := new(big.Rat).SetString(g.String())
			y, _ := new(big.Rat).SetString(w.String())
			if x.Cmp(y) == 0 && (g[0] == '-') == (w[0] == '-') {
				return nil
			}
		}
	default:
		if got == want {
			return nil
		}
	}
	g, _ := json.Marshal(got)
	w, _ := json.Marshal(want)
	return []string{fmt.Sprintf("%s: got %.200s, want %.200s", path, g, w)}
}
