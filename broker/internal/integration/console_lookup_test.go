package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// places holds the offsets of records by partition, in the order in which they came.
type places map[int32][]wire.Offset

type foundPage struct {
	Records []struct {
		Partition int32
		Offset    wire.Offset
	}
	Resume   string
	Complete bool
	Progress float64
	Looked   int
}

// An apiUser has brokers, and no browser.
type apiUser struct {
	*tour
	producer *client.Producer
}

func newAPIUser(t *testing.T, brokers int, options ...func(*inproc.Node)) *apiUser {
	u := &apiUser{tour: &tour{tab: &tab{t: t}}}
	for _, n := range inproc.Start(t, brokers, append(options, inproc.Settings("http="+inproc.AnyPort))...).Nodes {
		u.nodes = append(u.nodes, &consoleNode{Node: n, t: t, listen: n.Config.Listen, http: n.Config.HTTP})
	}
	var err error
	u.admin, err = client.New(client.Options{Servers: []string{u.nodes[0].listen}})
	u.ok(nil, err)
	t.Cleanup(func() { u.admin.Close() })
	u.producer, err = u.admin.NewProducer(client.ProducerOptions{})
	u.ok(nil, err)
	return u
}

func (u *apiUser) write(r client.Record) {
	r.Pinned = true
	u.ok(nil, u.producer.ProduceAsync(u.t.Context(), r, func(_ client.Ack, err error) {
		if err != nil {
			u.t.Error(err)
		}
	}))
}

// follow asks the brokers in turns for all pages. It calls meanwhile, if set, after the first.
func (u *apiUser) follow(path string, meanwhile func()) (found places, last foundPage) {
	u.t.Helper()
	u.ok(nil, u.producer.Flush(u.t.Context()))
	found = places{}
	for i := 0; i == 0 || last.Resume != ""; i++ {
		body := u.nodes[i%len(u.nodes)].awaitText(path+"&resume="+url.QueryEscape(last.Resume), `"records"`)
		last = foundPage{}
		u.ok(nil, json.Unmarshal([]byte(body), &last))
		for _, r := range last.Records {
			found[r.Partition] = append(found[r.Partition], r.Offset)
		}
		if i == 0 && meanwhile != nil {
			meanwhile()
		}
	}
	return found, last
}

func (u *apiUser) finds(query string, want places, meanwhile func()) {
	u.t.Helper()
	if got, last := u.follow("/api/lookup?"+query, meanwhile); !reflect.DeepEqual(got, want) || !last.Complete || last.Progress != 1 {
		u.t.Errorf("%s: got %v, ending with %+v; want %v", query, got, last, want)
	}
}

func TestLookupResumes(t *testing.T) {
	testenv.Medium(t)
	const partitions = 150
	u, ctx, want := newAPIUser(t, 3), t.Context(), places{}
	u.ok(u.admin.CreateTopic(ctx, client.TopicSpec{Name: "t", Partitions: partitions, Replication: 1}))
	fill := func(p int32) {
		for _, key := range "kokko" {
			u.write(client.Record{Topic: "t", Partition: p, Key: []byte{byte(key)}})
		}
		want[p] = []wire.Offset{0, 2, 3}
	}
	for p := range int32(partitions) {
		fill(p)
	}
	u.finds("topic=t&key=k&limit=17", want, func() {
		u.ok(nil, u.admin.AddPartitions(ctx, "t", partitions+1, false))
		fill(partitions)
		u.ok(nil, u.producer.Flush(ctx))
	})

	u.ok(u.admin.CreateTopic(ctx, client.TopicSpec{Name: "half", Partitions: 2, Placement: [][]wire.NodeID{{3}, {1}}}))
	for range 3 {
		u.write(client.Record{Topic: "half", Partition: 1, Key: []byte("k")})
	}
	u.ok(nil, u.producer.Flush(ctx))
	u.nodes[2].stop()
	u.nodes = u.nodes[:2]
	if got, last := u.follow("/api/lookup?topic=half&key=k&limit=1", nil); len(got[1]) != 3 || last.Complete {
		t.Errorf("with a partition offline: got %v, ending with %+v; want 3 records, and not complete", got, last)
	}
}

func TestLookupConditions(t *testing.T) {
	u, ctx := newAPIUser(t, 1), t.Context()
	u.ok(u.admin.CreateTopic(ctx, client.TopicSpec{Name: "t"}))
	key := []byte("k")
	for _, r := range []client.Record{
		{Key: key, Time: time.Unix(300, 0), Headers: header("a", "1")},
		{Key: key, Time: time.Unix(100, 0), Headers: append(header("a", "1"), header("b", "")...)},
		{Key: key, Time: time.Unix(200, 0)},
		{Key: []byte{0xfb, 0}}, {Key: []byte{}}, {},
	} {
		r.Topic = "t"
		u.ok(u.producer.Produce(ctx, r))
	}
	txn, err := u.admin.NewTxnProducer(ctx, "x", client.TxnOptions{})
	u.ok(txn, err)
	u.ok(nil, txn.Begin())
	u.ok(txn.Produce(ctx, client.Record{Topic: "t", Key: key}))
	u.ok(nil, txn.Abort(ctx))
	for query, want := range map[string]places{
		"key=k":                            {0: {0, 1, 2}},
		"key=k&isolation=read_uncommitted": {0: {0, 1, 2, 6}},
		"key=k*":                           {},
		"key=":                             {0: {4}},
		"key=%FB%00":                       {0: {3}},
		"key=FB+00&encoding=hex":           {0: {3}},
		"key=+wA=&encoding=base64":         {0: {3}},
		"header=a":                         {0: {0, 1}},
		"header=a=1&header=b=":             {0: {1}},
		"key=k&from=200&to=300":            {0: {2}},
		"key=k&from=-1h":                   {},
		"key=k&from=-1h&clock=append":      {0: {0, 1, 2}},
		"key=k&to=-1h&clock=append":        {},
	} {
		u.finds("topic=t&limit=1&"+query, want, nil)
	}
	var first foundPage
	u.ok(nil, json.Unmarshal([]byte(u.nodes[0].awaitText("/api/lookup?topic=t&key=k&limit=1", "resume")), &first))
	for query, want := range map[string]string{
		"":                             "key, header or filter is required",
		"header=":                      "header is empty",
		"key=k&key=l":                  "given 2 times",
		"key=k&encoding=hex":           "is not hex",
		"key=k&from=-1h&to=-2h":        "earlier than",
		"key=k&resume=x":               "resume must",
		"key=l&resume=" + first.Resume: "resume must",
	} {
		u.nodes[0].awaitText("/api/lookup?topic=t&"+query, want)
	}
	u.finds("topic=t&key=k&limit=1", places{0: {0, 2}}, func() {
		u.ok(u.admin.Trim(ctx, "t", 0, 2))
	})
}

func TestLookupWaitsForItsQuota(t *testing.T) {
	u, ctx := newAPIUser(t, 1), t.Context()
	u.ok(u.admin.CreateTopic(ctx, client.TopicSpec{Name: "t"}))
	for _, key := range "okok" {
		u.ok(u.producer.Produce(ctx, client.Record{Topic: "t", Key: []byte{byte(key)}, Value: randomBytes(300_000)}))
	}
	u.ok(nil, u.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTopic, Name: "t", Bytes: 1000}))
	var first foundPage
	u.ok(nil, json.Unmarshal([]byte(u.nodes[0].awaitText("/api/lookup?topic=t&key=k", "resume")), &first))
	u.nodes[0].awaitText("/api/lookup?topic=t&key=k&resume="+first.Resume, `"code":"QUOTA"`)
	u.finds("topic=t&key=k", places{0: {1, 3}}, func() {
		u.ok(nil, u.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTopic, Name: "t"}))
	})
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestIndexLeavesSearchResultsAlone(t *testing.T) {
	u, ctx := newAPIUser(t, 1), t.Context()
	u.ok(u.admin.CreateTopic(ctx, client.TopicSpec{Name: "plain", Partitions: 2}))
	u.ok(u.admin.CreateTopic(ctx, client.TopicSpec{Name: "indexed", Partitions: 2,
		Settings: []wire.Setting{{Key: "index.keys", Value: "on"}, {Key: "index.headers", Value: "h"}}}))
	for i := range 30_000 {
		for _, topic := range []string{"plain", "indexed"} {
			u.write(client.Record{Topic: topic, Key: fmt.Append(nil, i%14_000), Value: make([]byte, 100), Headers: header("h", fmt.Sprint(i/3))})
		}
	}
	for _, origin := range []string{"offset=0", "offset=14000", "before=99999", "before=14000", "before=14001"} {
		for _, condition := range []string{"key=0", "key=1999", "key=*3999", "header=h=4666", "key=none"} {
			path := "/api/records?limit=1&" + origin + "&" + condition
			want, _ := u.follow(path+"&topic=plain", nil)
			if got, _ := u.follow(path+"&topic=indexed", nil); !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %v, want %v", path, got, want)
			}
		}
	}
	if _, last := u.follow("/api/records?topic=indexed&key=none", nil); last.Looked > 15_000 {
		t.Errorf("the console examined %d records for an absent key, want few", last.Looked)
	}
}

func TestLookupGoesOnBehindDamage(t *testing.T) {
	u, ctx := newAPIUser(t, 1, inproc.OnDisk(t.TempDir()), inproc.Settings("disk-warn=100", "disk-refuse=100", "disk-protect=100")), t.Context()
	u.ok(u.admin.CreateTopic(ctx, client.TopicSpec{Name: "t"}))
	values := randomBytes(300_000)
	for value := range slices.Chunk(values, 100_000) {
		u.ok(u.producer.Produce(ctx, client.Record{Topic: "t", Key: []byte("k"), Value: value}))
	}
	n := u.nodes[0]
	n.stop()
	u.ok(nil, filepath.WalkDir(n.Config.DataDirs[0], func(path string, _ os.DirEntry, err error) error {
		if filepath.Ext(path) != ".log" {
			return err
		}
		stored, err := os.ReadFile(path)
		if at := bytes.Index(stored, values[100:116]); at >= 0 {
			stored[at]++
			return os.WriteFile(path, stored, 0o600)
		}
		return err
	}))
	n.start()
	n.awaitText("/api/lookup?topic=t&key=other", `"damaged":[{"partition":0,"from":0,"to":1,`)
	if got, last := u.follow("/api/lookup?topic=t&key=k&limit=1", nil); !reflect.DeepEqual(got, places{0: {1, 2}}) || last.Complete {
		t.Errorf("got %v, ending with %+v; want offsets 1 and 2, and not complete", got, last)
	}
}

func TestLookupObeysHTTPRecords(t *testing.T) {
	u := newAPIUser(t, 1, inproc.Settings("http-records=off"))
	for _, route := range []string{"/api/lookup", "/api/lookup/delays"} {
		u.nodes[0].awaitText(route+"?topic=t&key=k", "records are hidden")
	}
}

// Without logins nothing records that the group once had a retry topic for t.
func TestDeadLettersOfUnknownOriginAreRelated(t *testing.T) {
	u := newAPIUser(t, 1)
	for _, name := range []string{"t", "other", wire.RetryTopic("pay", "other"), wire.DeadLetterTopic("pay")} {
		u.ok(u.admin.CreateTopic(t.Context(), client.TopicSpec{Name: name}))
	}
	u.nodes[0].awaitText("/api/lookup/related?topic=t", "_dlq.pay")
}
