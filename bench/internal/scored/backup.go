package scored

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/cli/flagset"
)

const backupHelp = `Usage: teralog bench backup --to s3://BUCKET/PREFIX --endpoint URL [flags]

Measures the backup of one partition against plain PUT by curl, the brokers' memory with a tenth of the
data and with all of it, and the longest transaction while 20 cuts are taken. It needs
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and deletes what it has uploaded.

  teralog bench backup --to s3://teralog/bench --endpoint http://127.0.0.1:9000
`

const backupCuts = 20

// RunBackup is the command `teralog bench backup`.
func RunBackup(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	l, f := clusterLoad("backup", backupHelp, 1)
	l.Nodes = 1
	volume := int64(1 << 30)
	url, endpoint := f.String("to", "", "bucket and prefix"), f.String("endpoint", "", "URL of the S3 service")
	f.Var(flagset.Size(&volume), "volume", "size of the larger backup")
	encrypt := f.Bool("encrypt", false, "give the broker a store-key-file; the transfers by curl stay plain")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		bucket, ok := strings.CutPrefix(*url, "s3://")
		if !ok || *endpoint == "" || volume < 64<<20 {
			return nil, cmdline.Usage(errors.New("bench backup needs --to s3://…, --endpoint and a --volume of at least 64MiB"))
		}
		put, _, err := plainTransfer(ctx, *endpoint, bucket, l.Dir, volume/4)
		if err != nil {
			return nil, err
		}
		l.Serve = append(l.Serve, "--backup-endpoint", *endpoint)
		if *encrypt {
			remove, err := addStoreKey(l)
			if err != nil {
				return nil, err
			}
			defer remove()
		}
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			b := backupBench{t: t, backups: t.Client.Operator().Backups(), url: *url}
			if err := b.measureCuts(ctx, l.Topic); err != nil {
				return nil, err
			}
			_, small, err := b.measureUpload(ctx, l.Topic+"-small", volume/10)
			if err != nil {
				return nil, err
			}
			rate, large, err := b.measureUpload(ctx, l.Topic+"-large", volume)
			return []Score{
				AtMost("longest transaction during a backup", b.longest.Seconds()*1000, 200, "ms", fmt.Sprintf("%d transactions; the longest of %d cuts took %d ms", b.commits, backupCuts, b.pause)),
				AtLeast("backup against plain PUT", loadgen.Over(rate, put), 0.7, "times", fmt.Sprintf("%.0f MB/s against %.0f MB/s", rate, put)),
				AtMost("memory with ten times the data", loadgen.Over(large, small), 1.25, "times", fmt.Sprintf("%.0f MB against %.0f MB", large/1e6, small/1e6)),
			}, err
		})
	})
}

type backupBench struct {
	t       *loadgen.Target
	backups client.Backups
	url     string

	longest time.Duration
	commits int
	pause   int64 // ms
}

func (b *backupBench) create(ctx context.Context) (client.BackupJob, error) {
	job, err := b.backups.Create(ctx, b.url, client.BackupOptions{})
	if err != nil {
		return job, err
	}
	return b.backups.Wait(ctx, job, nil)
}

func (b *backupBench) delete(ctx context.Context, id string) error {
	job, err := b.backups.Delete(ctx, b.url, id)
	if err == nil {
		_, err = b.backups.Wait(ctx, job, nil)
	}
	return err
}

// measureCuts runs transactions back to back while backups are taken.
func (b *backupBench) measureCuts(ctx context.Context, topic string) error {
	tx, err := b.t.Client.NewTxnProducer(ctx, topic, client.TxnOptions{})
	if err != nil {
		return err
	}
	write := func() error {
		_, err := tx.Produce(ctx, client.Record{Topic: topic, Value: []byte("x")})
		return err
	}
	err = tx.Transact(ctx, write) // the first one connects
	ended := make(chan error, 1)
	go func() {
		var job client.BackupJob
		var err error
		for n := 0; n < backupCuts && err == nil; n++ {
			if job, err = b.create(ctx); err == nil {
				b.pause, err = max(b.pause, job.PauseMillis), b.delete(ctx, job.ID)
			}
		}
		ended <- err
	}()
	for ; err == nil && len(ended) == 0; b.commits++ {
		began := time.Now()
		err = tx.Transact(ctx, write)
		b.longest = max(b.longest, time.Since(began))
	}
	return errors.Join(err, <-ended, tx.Close())
}

// measureUpload returns the MB/s of a whole backup, and the peak memory.
func (b *backupBench) measureUpload(ctx context.Context, topic string, volume int64) (rate, memory float64, _ error) {
	id, err := b.t.Client.CreateTopic(ctx, client.TopicSpec{Name: topic})
	if err == nil {
		err = fillKeyed(ctx, b.t, topic, volume>>10, 1<<10, func(i int64) int64 { return i })
	}
	if err != nil {
		return 0, 0, err
	}
	host.Pause(ctx, 2*time.Second) // the flush ends
	var job client.BackupJob
	took, memory, err := observe(b.t, func() (err error) {
		job, err = b.create(ctx)
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	return float64(job.Bytes) / 1e6 / took.Seconds(), memory, errors.Join(b.delete(ctx, job.ID), b.t.Client.DeleteTopic(ctx, id))
}
