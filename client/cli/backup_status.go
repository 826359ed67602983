package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/text/units"
)

type backupScheduleJSON struct {
	URL      string `json:"url"`
	Every    int64  `json:"every_ms"`
	Keep     int    `json:"keep"`
	Rate     int64  `json:"rate"`
	MaxPause int64  `json:"max_pause_ms"`
}

func describeSchedule(s client.BackupSchedule) (*backupScheduleJSON, string) {
	if s.URL == "" {
		return nil, "no backups are scheduled"
	}
	return &backupScheduleJSON{s.URL, s.Every.Milliseconds(), s.Keep, s.Rate, s.MaxPause.Milliseconds()},
		fmt.Sprintf("a backup goes to %s every %s; the newest %d are kept", printable(s.URL), units.FormatDuration(s.Every), s.Keep)
}

func backupSchedule(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newBackupFlags(`Usage: teralog backup schedule --to URL --every DURATION --keep N [flags]

Replaces the cluster's schedule. The first backup to a new URL begins at once.

  teralog backup schedule --to s3://backups/prod --every 6h --keep 28
  teralog backup schedule --off
`, "to", out, notes)
	f.addRate()
	var s client.BackupSchedule
	f.addMaxPause(&s.MaxPause)
	f.Func("every", "time between the starts of two backups, such as 6h or 1d", func(value string) (err error) {
		s.Every, err = units.ParseDuration(value)
		return err
	})
	f.IntVar(&s.Keep, "keep", 0, "how many scheduled backups to keep; others are never deleted")
	off := f.Bool("off", false, "remove the schedule, and keep its backups")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		if s.URL, s.Rate = f.url, f.rate; *off && s != (client.BackupSchedule{}) || !*off && (s.URL == "" || s.Every == 0 || s.Keep == 0) {
			return usageError("give either --to, --every and --keep, or --off")
		}
		if err := c.Operator().Backups().SetSchedule(ctx, s); err != nil {
			return err
		}
		j, text := describeSchedule(s)
		return f.report(map[string]any{"schedule": j}, "%s", text)
	})
}

func backupStatus(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags("Usage: teralog backup status [--wait] [flags]\n\nShows the schedule and the latest jobs, newest first.\n", out)
	wait := f.Bool("wait", false, "follow the latest job to its end, and fail if it does")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		b := c.Operator().Backups()
		jobs, schedule, err := b.Status(ctx)
		if err != nil {
			return err
		}
		if *wait && len(jobs) > 0 {
			return followBackupJob(ctx, f, notes, b, jobs[0], "")
		}
		t := newTable("STARTED", "ACTION", "BACKUP", "STATE", "PARTITIONS", "BYTES", "URL", "NOTE")
		for _, j := range jobs {
			if j.DryRun {
				j.Action += " (dry run)"
			}
			t.row(formatTime(j.Started), j.Action, cmp.Or(j.ID, "-"), j.State, fmt.Sprintf("%d/%d", j.Finished, j.Partitions), j.Bytes, j.URL, cmp.Or(j.Error, j.Warning, "-"))
		}
		j, text := describeSchedule(schedule)
		return f.print(map[string]any{"schedule": j, "jobs": jobs}, newTable(text), t)
	})
}

func backupCancel(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog backup cancel [flags]\n\nStops the running job, and removes its unfinished backup or topics.\n", out)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		b := c.Operator().Backups()
		jobs, _, err := b.Status(ctx)
		if err != nil {
			return err
		}
		if len(jobs) == 0 || jobs[0].State == "done" || jobs[0].State == "failed" {
			return errors.New("no job is running")
		}
		if err := b.Cancel(ctx, jobs[0]); err != nil {
			return err
		}
		job, err := b.Wait(ctx, jobs[0], nil)
		if job.State != "failed" {
			return cmp.Or(err, errors.New("the job finished before it could be cancelled"))
		}
		return f.report(job, "cancelled `backup %s`", job.Action)
	})
}
