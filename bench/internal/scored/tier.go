package scored

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const tierHelp = `Usage: teralog bench tier --tier-url s3://BUCKET/PREFIX --tier-endpoint URL [flags]

Measures the upload and the sequential remote read of one partition against plain
PUT and GET by curl, the requests of a remote seek, and the broker's memory with a
tenth of the backlog and with all of it. It needs AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY, and deletes what it has uploaded.

  teralog bench tier --tier-url s3://teralog/bench --tier-endpoint http://127.0.0.1:9000
`

// RunTier is the command `teralog bench tier`.
func RunTier(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	l, f := clusterLoad("tier", tierHelp, 1)
	l.Nodes = 1
	volume := int64(1 << 30)
	url, endpoint := f.String("tier-url", "", "bucket and prefix"), f.String("tier-endpoint", "", "URL of the S3 service")
	f.Var(flagset.Size(&volume), "volume", "size of the larger backlog")
	encrypt := f.Bool("encrypt", false, "give the broker a store-key-file; the transfers by curl stay plain")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		bucket, ok := strings.CutPrefix(*url, "s3://")
		if !ok || *endpoint == "" || volume < 64<<20 || l.Nodes != 1 {
			return nil, cmdline.Usage(errors.New("bench tier needs --tier-url s3://…, --tier-endpoint, one node and a --volume of at least 64MiB"))
		}
		put, get, err := plainTransfer(ctx, *endpoint, bucket, l.Dir, volume/4)
		if err != nil {
			return nil, err
		}
		l.Serve = append(l.Serve, "--tier-url", *url, "--tier-endpoint", *endpoint, "--tier-cache", "48MiB")
		if *encrypt {
			remove, err := addStoreKey(l)
			if err != nil {
				return nil, err
			}
			defer remove()
		}
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			var small, large tierRun
			segment := min(volume/32, 1<<30) // the same for both, since it sets the size of the upload buffers
			if err := small.measure(ctx, t, l.Topic+"-small", volume/10, segment); err != nil {
				return nil, err
			}
			err := large.measure(ctx, t, l.Topic+"-large", volume, segment)
			return []Score{
				AtLeast("upload against plain PUT", loadgen.Over(large.upload, put), 0.7, "times", fmt.Sprintf("%.0f MB/s against %.0f MB/s", large.upload, put)),
				AtLeast("remote read against plain GET", loadgen.Over(large.read, get), 0.7, "times", fmt.Sprintf("%.0f MB/s against %.0f MB/s", large.read, get)),
				AtMost("requests of a remote seek", large.seek, 3, "requests", "the most of 4 seeks"),
				AtMost("memory with ten times the backlog", loadgen.Over(large.memory, small.memory), 1.25, "times", fmt.Sprintf("%.0f MB against %.0f MB", large.memory/1e6, small.memory/1e6)),
			}, err
		})
	})
}

// addStoreKey makes the brokers encrypt with a new key, whose file the caller removes.
func addStoreKey(l *loadgen.Load) (remove func(), _ error) {
	file, err := os.CreateTemp("", "teralog-store-key-")
	if err != nil {
		return nil, err
	}
	var key [32]byte
	rand.Read(key[:]) // it never fails
	_, err = fmt.Fprintln(file, base64.StdEncoding.EncodeToString(key[:]))
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, errors.Join(err, os.Remove(file.Name()))
	}
	l.Serve = append(l.Serve, "--store-key-file", file.Name())
	return func() { os.Remove(file.Name()) }, nil
}

// A tierRun holds the figures of one topic; rates are in MB/s.
type tierRun struct{ upload, read, seek, memory float64 }

func (r *tierRun) measure(ctx context.Context, t *loadgen.Target, topic string, volume, segment int64) (err error) {
	id, err := t.Client.CreateTopic(ctx, client.TopicSpec{Name: topic, Settings: []wire.Setting{
		{Key: "segment.bytes", Value: fmt.Sprint(segment)}, {Key: "local.retention.bytes", Value: "1"}}})
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, t.Client.DeleteTopic(ctx, id))
		host.Pause(ctx, 3*time.Second) // the broker purges the store
	}()
	if err := fillKeyed(ctx, t, topic, volume>>10, 1<<10, func(i int64) int64 { return i }); err != nil {
		return err
	}
	host.Pause(ctx, 2*time.Second) // the flush ends
	var remote wire.RemoteRange
	took, peak, err := observe(t, func() (err error) {
		remote, err = measureUpload(ctx, t, topic)
		return err
	})
	r.upload, r.memory = float64(remote.Bytes)/1e6/took.Seconds(), peak
	for n := wire.Offset(1); n <= 4 && err == nil; n++ {
		var requests float64
		requests, err = seekRequests(ctx, t, id, remote.End*n/5)
		r.seek = max(r.seek, requests)
	}
	if err != nil {
		return err
	}
	took, peak, err = observe(t, func() error { return readBack(ctx, t, topic, remote.End, int64(remote.End)) })
	r.read, r.memory = float64(remote.Bytes)/1e6/took.Seconds(), max(r.memory, peak)
	return err
}

// measureUpload turns tiering on and waits until the sealed segments are only in the store.
func measureUpload(ctx context.Context, t *loadgen.Target, topic string) (wire.RemoteRange, error) {
	err := alterTopic(ctx, t, topic, "tier", "on")
	for ; err == nil; host.Pause(ctx, 20*time.Millisecond) {
		var m map[string]float64
		switch m, err = t.Metrics(ctx); {
		case m["teralog_tier_errors_total"] > 0:
			err = errors.New("an upload failed; the broker's log has the cause")
		case m["teralog_tier_remote_bytes"] > 0 && m["teralog_tier_pending_bytes"] == 0:
			ranges, err := t.Client.DescribeTier(ctx, topic)
			if err != nil {
				return wire.RemoteRange{}, err
			}
			return ranges[0], nil
		}
	}
	return wire.RemoteRange{}, err
}

// seekRequests returns the reads from the store that one fetch causes.
func seekRequests(ctx context.Context, t *loadgen.Target, topic wire.TopicID, at wire.Offset) (float64, error) {
	conn, err := rpc.Dial(ctx, new(net.Dialer), t.Servers[0], rpc.DialOptions{})
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	host.Pause(ctx, 200*time.Millisecond)
	before, err1 := t.Metrics(ctx)
	var resp wire.FetchResponse
	err = conn.Do(ctx, &wire.FetchRequest{Replica: wire.NoNode, MaxWaitMillis: 10_000, MinBytes: 1, MaxBytes: 1 << 20, Partitions: []wire.FetchPartition{
		{Topic: topic, Offset: at, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}}}, &resp)
	if err == nil && resp.Partitions[0].Next <= at {
		err = fmt.Errorf("the seek to offset %d returned no records: %v", at, resp.Partitions[0].Code)
	}
	after, err2 := t.Metrics(ctx)
	const name = "teralog_tier_get_requests_total"
	return after[name] - before[name], errors.Join(err, err1, err2)
}

// plainTransfer returns the MB/s of one PUT and one GET of n bytes by curl.
func plainTransfer(ctx context.Context, endpoint, bucket, dir string, n int64) (put, get float64, err error) {
	url := strings.TrimRight(endpoint, "/") + "/" + strings.Trim(bucket, "/") + "/plain-" + rand.Text()
	file, err := os.CreateTemp(dir, "teralog-plain-")
	if err != nil {
		return 0, 0, err
	}
	defer os.Remove(file.Name())
	_, err = io.CopyN(file, rand.Reader, n)
	err = errors.Join(err, file.Sync(), file.Close())
	secrets := fmt.Sprintf("user = %q\n", os.Getenv("AWS_ACCESS_KEY_ID")+":"+os.Getenv("AWS_SECRET_ACCESS_KEY"))
	if token := os.Getenv("AWS_SESSION_TOKEN"); token != "" {
		secrets += fmt.Sprintf("header = %q\n", "x-amz-security-token: "+token)
	}
	curl := func(args ...string) float64 {
		if err != nil {
			return 0
		}
		cmd := exec.CommandContext(ctx, "curl", append(args, "-fsS", "-K", "-", "-o", os.DevNull, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
			"--aws-sigv4", "aws:amz:"+cmp.Or(os.Getenv("AWS_REGION"), "us-east-1")+":s3", "--url", url)...)
		cmd.Stdin = strings.NewReader(secrets)
		began := time.Now()
		if out, failed := cmd.CombinedOutput(); failed != nil {
			err = fmt.Errorf("curl: %w: %s", failed, out)
		}
		return float64(n) / 1e6 / time.Since(began).Seconds()
	}
	put, get = curl("-T", file.Name()), curl()
	curl("-X", "DELETE")
	return put, get, err
}
