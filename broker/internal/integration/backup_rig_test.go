package integration

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const location = "file:///backups"

// A backupRig is a cluster and a client. Rigs of one test share their store.
type backupRig struct {
	*testcluster.Cluster
	client.Backups
	t     *testing.T
	ctx   context.Context
	c     *client.Client
	p     *client.Producer
	store *vfs.MemFS
	url   string
}

func newBackupRig(t *testing.T, nodes int, store *vfs.MemFS, adapt ...testcluster.Option) *backupRig {
	adapt = slices.Insert(adapt, 0, func(c *broker.Config, env *broker.Env) {
		c.BackupRoot, env.TierFS, env.TidyEvery = "file:///", store, time.Second
	})
	r := &backupRig{Cluster: testcluster.Start(t, nodes, adapt...), t: t, ctx: t.Context(), store: store, url: location}
	r.connect(client.Options{})
	return r
}

func (r *backupRig) connect(o client.Options) {
	o.Servers, o.Dialer = r.Addrs(), r.Net
	c := must(client.New(o))
	r.t.Cleanup(func() { c.Close() })
	r.c, r.p, r.Backups = c, must(c.NewProducer(client.ProducerOptions{})), c.Operator().Backups()
}

func (r *backupRig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *backupRig) says(err error, want string) {
	r.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		r.t.Fatalf("got %v, want an error with %q", err, want)
	}
}

func (r *backupRig) wait(job client.BackupJob, err error) client.BackupJob {
	r.t.Helper()
	r.ok(err)
	job, err = r.Wait(r.ctx, job, nil)
	r.ok(err)
	return job
}

func (r *backupRig) outcome(job client.BackupJob, err error) error {
	if err == nil {
		_, err = r.Wait(r.ctx, job, nil)
	}
	return err
}

func (r *backupRig) backUp() client.BackupJob {
	r.t.Helper()
	return r.wait(r.Create(r.ctx, r.url, client.BackupOptions{}))
}

// startSlowly returns a backup that has taken its cut, and uploads about six records a second.
func (r *backupRig) startSlowly() client.BackupJob {
	job := must(r.Create(r.ctx, r.url, client.BackupOptions{Rate: 64 << 10}))
	r.Await("the upload has begun", func() bool { return len(files(r.store, "/backups/records/"+job.ID)) > 0 })
	return job
}

func (r *backupRig) restoreAs(name string) (client.BackupJob, error) {
	return r.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: map[string]string{"t": name}, Settings: []wire.Setting{{Key: "retention.bytes", Value: "none"}}})
}

func (r *backupRig) restoreAll(id string) (client.BackupJob, error) {
	return r.Restore(r.ctx, r.url, client.BackupRestoreOptions{ID: id})
}

func (r *backupRig) topic(name string, settings ...string) wire.TopicID {
	spec := client.TopicSpec{Name: name}
	for _, s := range append(settings, "segment.bytes=32KiB", "max.batch.bytes=32KiB") {
		key, value, _ := strings.Cut(s, "=")
		spec.Settings = append(spec.Settings, wire.Setting{Key: key, Value: value})
	}
	return must(r.c.CreateTopic(r.ctx, spec))
}

func keyed(topic string, key int) client.Record {
	return client.Record{Topic: topic, Pinned: true, Key: fmt.Append(nil, key), Value: fmt.Append(nil, "value-", key)}
}

// fill writes records of 10 kB to the topic "t".
func (r *backupRig) fill(from, to int) {
	for i := from; i < to; i++ {
		must(r.p.Produce(r.ctx, client.Record{Topic: "t", Key: fmt.Append(nil, i), Value: make([]byte, 10_000)}))
	}
}

func (r *backupRig) read(topic string) (keys, values []string, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, 20*time.Second)
	defer cancel()
	x := must(r.c.NewConsumer(client.ConsumerOptions{ReadCommitted: true}))
	defer x.Close()
	for err = x.AssignTopic(ctx, topic, client.Range{From: client.Start(), To: client.End()}); err == nil; {
		var records []client.Message
		records, err = x.Poll(ctx)
		for _, m := range records {
			keys, values = append(keys, string(m.Key)), append(values, string(m.Value))
		}
	}
	if err == client.ErrEnd {
		err = nil
	}
	return keys, values, err
}

// want checks that a topic has the keys from to to-1.
func (r *backupRig) want(topic string, from, to int) {
	r.t.Helper()
	var want []string
	for i := from; i < to; i++ {
		want = append(want, fmt.Sprint(i))
	}
	if got, _, err := r.read(topic); err != nil || !slices.Equal(got, want) {
		r.t.Fatalf("%s has %v, %v; want %d to %d", topic, got, err, from, to-1)
	}
}

func (r *backupRig) finds(kind string) bool {
	var resp wire.HealthResponse
	r.ok(r.Call(1, &wire.HealthRequest{}, &resp))
	return slices.ContainsFunc(resp.Findings, func(f wire.Finding) bool { return f.Kind == kind })
}

func (r *backupRig) jobs() []client.BackupJob {
	jobs, _, err := r.Status(r.ctx)
	r.ok(err)
	return jobs
}

// flip damages an object, or repairs that damage.
func (r *backupRig) flip(name string) {
	content := readFile(r.store, name)
	content[len(content)-1] ^= 1
	r.ok(storage.ReplaceFile(r.store, name, content))
}

func files(fs vfs.FS, dir string) (names []string) {
	entries, _ := fs.ReadDir(dir)
	for _, e := range entries {
		if name := path.Join(dir, e.Name); e.Dir {
			names = append(names, files(fs, name)...)
		} else {
			names = append(names, name)
		}
	}
	return names
}

func readFile(fs vfs.FS, name string) []byte {
	f := must(fs.Open(name, vfs.Read))
	defer f.Close()
	return must(io.ReadAll(io.NewSectionReader(f, 0, 1<<30)))
}

func withBackupRig(t *testing.T, nodes int, f func(*backupRig), adapt ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) { f(newBackupRig(t, nodes, vfs.NewMemFS(1), adapt...)) })
}
