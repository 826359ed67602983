package clustersim

import (
	"time"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// clusterFiles applies a cluster file and overrides a broker setting, each through any
// broker, and measures the traffic. What was acknowledged must be in force at the end.
type clusterFiles struct {
	c       *cluster
	client  *client
	pending int
}

const (
	filedTopics = "[topic filed-a]\npartitions = 2\nflush = sync\n[topic filed-b]\n"
	filedAccess = "[quota topic filed-a]\nbytes = 1MiB\nrequests = 100\n[client-quota client filed]\nfetch-bytes = 1MiB\n"
)

func newClusterFiles(c *cluster) workload { return &clusterFiles{c: c, client: c.newClient()} }

// manage repeats a request until it has a final outcome.
func manage[T any](cl *client, action string, body any, done func(T, error)) {
	resp := new(wire.ManageResponse)
	cl.insist(manageapi.Request(action, body), resp, func(err error) {
		var result T
		if err == nil {
			err = manageapi.Decode(resp.Body, &result)
		}
		done(result, err)
	})
}

func (w *clusterFiles) start() {
	c := w.c
	w.pending = 2
	c.After(c.Between("cluster files", 0, 5*time.Second), func() { w.apply(manageapi.Plan, nil) })
	c.After(c.Between("cluster files", 0, 5*time.Second), func() {
		manage(w.client, manageapi.AlterSettings, manageapi.AlterSettingsRequest{Set: map[string]string{"compaction-rate": "77MiB"}}, func(_ struct{}, err error) {
			w.pending--
			c.expect(err)
		})
	})
	c.every("cluster files", time.Second, func() {
		manage(w.client, manageapi.Measure, manageapi.MeasureRequest{WindowMillis: 300}, func(a manageapi.Activity, err error) {
			if c.expect(err); min(a.Total.BytesIn, a.Total.BytesOut, a.Total.Records) < 0 {
				c.Violate("negative rates: %+v", a.Total)
			}
		})
	})
}

func fileRequest(approved []byte) manageapi.FileRequest {
	return manageapi.FileRequest{Text: []byte(filedTopics + filedAccess), Approved: approved}
}

func (w *clusterFiles) apply(action string, approved []byte) {
	manage(w.client, action, fileRequest(approved), func(r manageapi.FileResult, err error) {
		if w.c.expect(err); r.Remaining > 0 {
			w.apply(manageapi.Apply, r.Approved)
		} else {
			w.pending--
		}
	})
}

func (w *clusterFiles) unsettled() string {
	if w.pending > 0 {
		return "a cluster file or an override is being applied"
	}
	return ""
}

func (w *clusterFiles) check() {
	c := w.c
	c.await("a plan", func(done func()) {
		manage(w.client, manageapi.Plan, fileRequest(nil), func(r manageapi.FileResult, err error) {
			if done(); err != nil || r.Remaining > 0 {
				c.Violate("an applied file still differs: %v, %v", r.Changes, err)
			}
		})
	})
	c.await("the brokers' settings", func(done func()) {
		manage(w.client, manageapi.ListSettings, struct{}{}, func(r manageapi.Settings, err error) {
			done()
			c.expect(err)
			for _, s := range r.Settings {
				if s.Name == "compaction-rate" && s.Value != "77MiB" {
					c.Violate("an override is not in force: %+v", s)
				}
			}
		})
	})
}
