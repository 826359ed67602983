package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// Backup is the command `teralog backup`.
func Backup(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "backup", []subcommand{
		{"create", "back the cluster up while it serves", backupCreate},
		{"ls|list", "list the backups at a URL", backupList},
		{"verify", "read and check every object of a backup", backupVerify},
		{"delete|rm", "delete a backup", backupDelete},
		{"restore", "restore a cluster, or some topics", backupRestore},
		{"schedule", "take backups at an interval, and delete old ones", backupSchedule},
		{"status", "show the schedule and the latest jobs", backupStatus},
		{"cancel", "stop the running job", backupCancel},
		{"forget", "stop storing erasures at a URL that is gone", backupForget},
	}, args, in, out, notes)
}

// backupFlags holds the flags that the backup commands share.
type backupFlags struct {
	*flags
	notes        io.Writer
	urlFlag, url string
	rate         int64
	noWait, yes  bool
	warned       string // before the job began
}

func newBackupFlags(help, urlFlag string, out, notes io.Writer) *backupFlags {
	f := &backupFlags{flags: newFlags(help, out), notes: notes, urlFlag: urlFlag}
	f.StringVar(&f.url, urlFlag, "", "s3://bucket/prefix, or file:///dir that all brokers share")
	return f
}

func (f *backupFlags) addRate() {
	f.limitFlag(&f.rate, "rate", "limit in bytes per second for the whole cluster, such as 100MB (default none)", units.ParseSize)
	f.rate = 0
}

func (f *backupFlags) addMaxPause(d *time.Duration) {
	f.Func("max-pause", "how long a cut may delay transaction commits, 10ms to 2500ms (default 150ms)", func(value string) (err error) {
		if *d, err = units.ParseDuration(value); err == nil && *d < time.Millisecond {
			err = errors.New("a cut needs a pause")
		}
		return err
	})
}

func (f *backupFlags) addYes() {
	f.BoolVar(&f.yes, "yes", false, "do not ask")
	f.Alias("yes", "y")
}

func (f *backupFlags) runAtURL(ctx context.Context, args []string, do func(client.Backups) error) error {
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		if f.url == "" {
			return usageError("--%s URL is required", f.urlFlag)
		}
		return do(c.Operator().Backups())
	})
}

func (f *backupFlags) runJob(ctx context.Context, args []string, start func(client.Backups) (client.BackupJob, error)) error {
	f.BoolVar(&f.noWait, "no-wait", false, "return once the job has started")
	return f.runAtURL(ctx, args, func(b client.Backups) error {
		job, err := start(b)
		switch {
		case err != nil:
			return err
		case f.noWait:
			return f.report(job, "started; follow it with `teralog backup status --wait`")
		}
		return followBackupJob(ctx, f.flags, f.notes, b, job, f.warned)
	})
}

func followBackupJob(ctx context.Context, f *flags, notes io.Writer, b client.Backups, job client.BackupJob, warned string) error {
	shownAt, problem := time.Now(), ""
	job, err := b.Wait(ctx, job, func(j client.BackupJob) {
		if j.Error != "" && j.Error != problem {
			fmt.Fprintln(notes, "waiting:", printable(j.Error))
		}
		if problem = j.Error; time.Since(shownAt) >= 2*time.Second {
			shownAt = time.Now()
			fmt.Fprintf(notes, "%d of %d partitions, %.1f MB\n", j.Finished, j.Partitions, float64(j.Bytes)/1e6)
		}
	})
	if rest := strings.TrimSpace(strings.Replace(job.Warning, warned, "", 1)); rest != "" {
		fmt.Fprintln(notes, "warning:", printable(rest))
	}
	holes, listErr := showHoles(ctx, notes, b, job)
	result := struct {
		client.BackupJob
		List []client.BackupHole `json:"holes,omitempty"`
	}{job, holes}
	switch {
	case err != nil || listErr != nil:
		return cmp.Or(err, listErr)
	case job.DryRun:
		return f.report(result, "dry run: nothing blocks `backup %s`", job.Action)
	case job.Action == "create":
		return f.report(result, "created backup %s: %d new bytes; commits paused for %d ms", job.ID, job.Bytes, job.PauseMillis)
	case job.Action == "verify":
		return f.report(job, "backup %s is whole: %d bytes checked", job.ID, job.Bytes)
	}
	return f.report(result, "%sd backup %s", job.Action, job.ID)
}

func showHoles(ctx context.Context, w io.Writer, b client.Backups, j client.BackupJob) ([]client.BackupHole, error) {
	if j.Holes == 0 {
		return nil, nil
	}
	holes, err := b.Holes(ctx, j)
	for _, h := range holes {
		fmt.Fprintf(w, "hole: %s/%d, offsets %d to %d: %s\n", h.Topic, h.Partition, h.From, h.To-1, printable(h.Cause))
	}
	if more := j.Holes - len(holes); more > 0 {
		fmt.Fprintf(w, "the controller's log names %d more holes\n", more)
	}
	return holes, err
}

func backupCreate(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newBackupFlags(`Usage: teralog backup create --to URL [flags]

Copies one consistent cut of the cluster, and uploads only what its previous backup
at that URL lacks. Ctrl-C ends only the wait.

  teralog backup create --to s3://backups/prod --rate 200MB
`, "to", out, notes)
	f.addRate()
	var o client.BackupOptions
	f.addMaxPause(&o.MaxPause)
	f.BoolVar(&o.Full, "full", false, "upload everything again")
	f.BoolVar(&o.SkipDamaged, "skip-damaged", false, "leave out damaged records, and name each hole")
	f.BoolVar(&o.DryRun, "dry-run", false, "take a cut and read the records, but keep no backup")
	return f.runJob(ctx, args, func(b client.Backups) (client.BackupJob, error) {
		o.Rate = f.rate
		return b.Create(ctx, f.url, o)
	})
}

func backupList(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newBackupFlags("Usage: teralog backup ls --from URL [flags]\n\nLists the backups at a URL, oldest first.\n", "from", out, notes)
	return f.runAtURL(ctx, args, func(b client.Backups) error {
		all, err := b.List(ctx, f.url)
		if err != nil {
			return err
		}
		for _, x := range all {
			if x.Error != "" {
				fmt.Fprintln(notes, "warning:", printable(x.Error))
			}
		}
		return f.print(all, backupTable(all...))
	})
}

func backupTable(all ...client.Backup) *table {
	t := newTable("ID", "STATE", "TIME", "SCHEDULED", "TOPICS", "BYTES", "NEW BYTES", "KEY")
	for _, x := range all {
		if x.State == "complete" {
			t.row(x.ID, x.State, formatTime(x.Time), x.Scheduled, x.Topics, x.Bytes, x.NewBytes, cmp.Or(x.Key, "-"))
		} else {
			t.row(x.ID, x.State, "-", "-", "-", "-", "-", cmp.Or(x.Key, "-"))
		}
	}
	return t
}

// previewBackup describes the backup with that id, or the newest finished one, for a prompt.
// It leaves failures to the job, which explains them.
func previewBackup(ctx context.Context, b client.Backups, url, id string) *table {
	all, _ := b.List(ctx, url)
	for _, x := range slices.Backward(all) {
		if x.ID == id || id == "" && x.State != "incomplete" {
			return backupTable(x)
		}
	}
	return newTable("no such backup is listed at " + printable(url))
}

func backupVerify(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newBackupFlags("Usage: teralog backup verify --from URL [--id ID] [flags]\n\nReads all of a backup, and names what is missing or damaged.\n", "from", out, notes)
	f.addRate()
	id := f.String("id", "", "the backup (default the newest)")
	return f.runJob(ctx, args, func(b client.Backups) (client.BackupJob, error) { return b.Verify(ctx, f.url, *id, f.rate) })
}

func backupDelete(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newBackupFlags("Usage: teralog backup delete --from URL --id ID --yes [flags]\n\nDeletes a backup. The objects that other backups share with it stay.\n", "from", out, notes)
	f.addYes()
	id := f.String("id", "", "the backup")
	return f.runJob(ctx, args, func(b client.Backups) (job client.BackupJob, _ error) {
		if *id == "" {
			return job, usageError("--id is required; see `teralog backup ls`")
		}
		if !f.yes {
			if err := confirm(ctx, in, notes, false, "delete backup "+printable(*id), *id, previewBackup(ctx, b, f.url, *id)); err != nil {
				return job, err
			}
		}
		return b.Delete(ctx, f.url, *id)
	})
}

func backupForget(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newBackupFlags(`Usage: teralog backup forget --from URL --yes [flags]

Stops storing erasures at a URL that is gone for good, so that none waits for it.
It deletes nothing: a backup that is still there would bring erased records back.
`, "from", out, notes)
	f.addYes()
	return f.flags.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		if f.url == "" {
			return usageError("--from is required")
		}
		if err := confirm(ctx, in, notes, f.yes, "forget the backups at "+printable(f.url), f.url); err != nil {
			return err
		}
		if err := c.Operator().Backups().Forget(ctx, f.url); err != nil {
			return err
		}
		return f.report(map[string]string{"url": f.url}, "forgot the backups at %s", printable(f.url))
	})
}

const scratchUsage = "leave out holds, backlog rules and protected, so that the copy can be deleted"

func backupRestore(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newBackupFlags(`Usage: teralog backup restore --from URL [--id ID] --yes [flags]

Fills an empty cluster of any size from a backup. With --topics it adds the records
and settings of some topics to any cluster. Ctrl-C ends only the wait.

  teralog backup restore --from s3://backups/prod --yes
  teralog backup restore --from s3://backups/prod --topics orders=orders-old --scratch --yes
`, "from", out, notes)
	f.addRate()
	f.addYes()
	id := f.String("id", "", "the backup (default the newest)")
	shape := f.topicFlags("replicas of each partition (default as in the backup, or the number of brokers if fewer)",
		"a setting for all restored topics")
	skipDamaged := f.Bool("skip-damaged", false, "restore what is intact, and name each hole")
	dryRun := f.Bool("dry-run", false, "check the cluster and read the backup, but change nothing")
	scratch := f.Bool("scratch", false, scratchUsage)
	var topics, without list
	f.Var(&without, "without-erasure", "do not apply the erasure with this id, so that its records come back; may be repeated")
	f.Var(&topics, "topics", "only these topics, as NAME or NAME=NEW, separated by commas")
	return f.runJob(ctx, args, func(b client.Backups) (job client.BackupJob, err error) {
		o := client.BackupRestoreOptions{ID: *id, Rate: f.rate, Scratch: *scratch, WithoutErasures: without}
		o.SkipDamaged, o.DryRun = *skipDamaged, *dryRun
		if o.Topics, err = parseRenames(topics); err != nil {
			return job, err
		}
		if o.Replication, o.Settings, err = shape.parse(); err != nil {
			return job, err
		}
		if len(o.Topics) > 0 {
			fmt.Fprintln(notes, "note: --topics restores no group offsets and no pending delayed records")
		}
		// The job reports any failure.
		f.warned, _ = b.RestoreWarning(ctx, f.url, o)
		if f.warned != "" {
			fmt.Fprintln(notes, "warning:", printable(f.warned))
		}
		if !f.yes && !o.DryRun {
			action := fmt.Sprintf("restore %s from %s", describeRenames(o.Topics), printable(f.url))
			if len(without) > 0 {
				action += ", with the erased records of " + printable(strings.Join(without, ", "))
			}
			if err := confirm(ctx, in, notes, false, action, f.url, previewBackup(ctx, b, f.url, o.ID)); err != nil {
				return job, err
			}
		}
		return b.Restore(ctx, f.url, o)
	})
}

func describeRenames(topics map[string]string) string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		all = append(all, name+" as "+cmp.Or(topics[name], name))
	}
	return cmp.Or(strings.Join(all, ", "), "the whole cluster")
}

func parseRenames(values list) (map[string]string, error) {
	names := map[string]string{}
	for _, value := range values {
		for item := range strings.SplitSeq(value, ",") {
			from, to, renamed := strings.Cut(strings.TrimSpace(item), "=")
			if _, repeated := names[from]; repeated || !wire.ValidName(from) || renamed && !wire.ValidName(to) {
				return nil, usageError("--topics %q: expected NAME or NAME=NEW, each topic once and without wildcards", item)
			}
			names[from] = to
		}
	}
	return names, nil
}
