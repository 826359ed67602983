package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// Backups takes and restores backups through its Client. A URL is s3://bucket/prefix or
// file:///dir as the brokers see it. Create, Restore, Verify and Delete start a job, which
// the cluster carries on without the client; Wait follows it. While another job runs they
// fail with CONFLICT. All calls but Status and Wait need a superuser.
type Backups struct{ c *Client }

// Backups returns the calls about backups.
func (o Operator) Backups() Backups { return Backups{o.Client} }

// A Backup describes one backup at a URL. Only a complete one has figures.
type Backup struct {
	ID         string `json:"id"`
	State      string `json:"state"`   // complete, incomplete or unreadable
	Time       int64  `json:"time_ms"` // of the cut
	Scheduled  bool   `json:"scheduled"`
	Topics     int    `json:"topics"`
	Partitions int    `json:"partitions"`
	Bytes      int64  `json:"bytes"`
	NewBytes   int64  `json:"new_bytes"` // not shared with an earlier backup
	Error      string `json:"error"`     // why it is unreadable, or that it has holes
	Key        string `json:"key"`       // the id of the key that encrypts its manifest; "": it is plain
}

// A BackupJob is the creation, restore, verification or deletion of a backup.
type BackupJob struct {
	Job         string `json:"job"`
	Action      string `json:"action"` // create, restore, verify or delete
	URL         string `json:"url"`
	ID          string `json:"id"`    // of the backup, once it is known
	State       string `json:"state"` // running, done, failed, or blocked: a restore needs an operator
	Started     int64  `json:"started_ms"`
	Partitions  int    `json:"partitions"` // including internal ones
	Finished    int    `json:"finished_partitions"`
	Bytes       int64  `json:"bytes"`    // transferred
	PauseMillis int64  `json:"pause_ms"` // the longest for which a cut held commits
	Error       string `json:"error"`    // why it failed, or what it waits for
	Warning     string `json:"warning"`
	DryRun      bool   `json:"dry_run,omitzero"`
	Holes       int    `json:"hole_count,omitzero"` // see Backups.Holes
}

// A BackupHole is a range of offsets in which a backup or a restore lacks records.
type BackupHole struct {
	Topic     string      `json:"topic"` // its name in the backup
	Partition int32       `json:"partition"`
	From      wire.Offset `json:"from"`
	To        wire.Offset `json:"to"` // exclusive
	Cause     string      `json:"cause"`
}

// BackupOptions adjust Backups.Create.
type BackupOptions struct {
	Rate int64 // bytes per second of all brokers together; 0: unlimited
	Full bool  // share no objects with earlier backups
	// MaxPause is how long the cut may hold transaction commits, 10 ms to 2.5 s; 0: 150 ms.
	// A cut that needs longer is repeated.
	MaxPause time.Duration
	// SkipDamaged leaves holes for the records that no running replica can read. Without it they fail the job.
	SkipDamaged bool
	// DryRun takes a cut and reads the records, but keeps no backup.
	DryRun bool
}

// BackupRestoreOptions adjust Backups.Restore. The zero value restores all of the
// newest backup into an empty cluster.
type BackupRestoreOptions struct {
	ID string
	// Topics restores only the records and settings of these topics, into any cluster.
	// A value is the topic's new name, or "" for the old one.
	Topics      map[string]string
	Replication int16          // 0: as in the backup, but at most the number of brokers
	Settings    []wire.Setting // override those of every topic
	Rate        int64          // as in BackupOptions
	// SkipDamaged restores what is intact of a backup with holes or damaged objects.
	SkipDamaged bool
	// DryRun checks the cluster and reads the backup, but changes nothing.
	DryRun bool
	// Scratch leaves out holds, backlog rules and protected, so that the topics can be deleted again.
	Scratch bool
	// WithoutErasures names erasures that the restore does not apply, so their records come back.
	WithoutErasures []string
}

// A BackupSchedule makes the cluster take backups by itself. The zero value is none.
type BackupSchedule struct {
	URL      string
	Every    time.Duration
	Keep     int           // older scheduled backups are deleted
	Rate     int64         // as in BackupOptions
	MaxPause time.Duration // likewise
}

func (b Backups) call(ctx context.Context, r backupapi.Request) (body backupapi.Response, err error) {
	var resp wire.BackupResponse
	if r.Action == backupapi.Status || r.Action == backupapi.List {
		err = b.c.administer(ctx, r.Message(), &resp)
	} else {
		err = sendChange(ctx, b.c.administer, r.Message(), &resp)
	}
	if err == nil {
		err = json.Unmarshal([]byte(resp.Body), &body)
	}
	return body, err
}

// job sends a request and returns the job that it names.
func (b Backups) job(ctx context.Context, r backupapi.Request) (BackupJob, error) {
	resp, err := b.call(ctx, r)
	for _, j := range resp.Jobs {
		if j.Job == r.Job {
			return BackupJob(j), err
		}
	}
	return BackupJob{}, cmp.Or(err, error(wire.Errorf(wire.CodeInvalidRequest, "the cluster does not remember the job %q", r.Job)))
}

// Create starts a backup, which will include everything acknowledged before the call.
func (b Backups) Create(ctx context.Context, url string, o BackupOptions) (BackupJob, error) {
	return b.job(ctx, backupapi.Request{Action: backupapi.Create, Job: newRequest().String(), URL: url, Rate: o.Rate,
		Full: o.Full, MaxPause: o.MaxPause.Milliseconds(), SkipDamaged: o.SkipDamaged, DryRun: o.DryRun})
}

// Restore starts a restore. Its topics cannot be used until all of them are whole.
func (b Backups) Restore(ctx context.Context, url string, o BackupRestoreOptions) (BackupJob, error) {
	return b.job(ctx, backupapi.Request{Action: backupapi.Restore, Job: newRequest().String(), URL: url, ID: o.ID, Topics: o.Topics,
		Replication: o.Replication, Rate: o.Rate, Settings: o.settings(), WithoutErasures: o.WithoutErasures,
		SkipDamaged: o.SkipDamaged, DryRun: o.DryRun})
}

// RestoreWarning names the holds and backlog rules that Restore would bring, or returns "". It reads
// only the manifest.
func (b Backups) RestoreWarning(ctx context.Context, url string, o BackupRestoreOptions) (string, error) {
	resp, err := b.call(ctx, backupapi.Request{Action: backupapi.List, Preview: true, URL: url, ID: o.ID, Topics: o.Topics, Settings: o.settings()})
	return resp.Warning, err
}

func (o BackupRestoreOptions) settings() map[string]string {
	if o.Scratch {
		o.Settings = scratchSettings(o.Settings)
	}
	byKey := map[string]string{}
	for _, s := range o.Settings {
		byKey[s.Key] = s.Value
	}
	return byKey
}

// Verify starts to read and check every object of a backup. An empty id selects the
// newest. rate is in bytes per second; 0 is unlimited.
func (b Backups) Verify(ctx context.Context, url, id string, rate int64) (BackupJob, error) {
	return b.job(ctx, backupapi.Request{Action: backupapi.Verify, Job: newRequest().String(), URL: url, ID: id, Rate: rate})
}

// Delete starts to delete a backup and the objects that no other one uses.
func (b Backups) Delete(ctx context.Context, url, id string) (BackupJob, error) {
	return b.job(ctx, backupapi.Request{Action: backupapi.Delete, Job: newRequest().String(), URL: url, ID: id})
}

// Cancel makes a job fail, unless its outcome is decided. Its unfinished backup or topics are removed.
func (b Backups) Cancel(ctx context.Context, job BackupJob) error {
	_, err := b.job(ctx, backupapi.Request{Action: backupapi.Cancel, Job: job.Job})
	return err
}

// Forget makes erasures stop waiting for a location that is gone for good. It deletes nothing there.
func (b Backups) Forget(ctx context.Context, url string) error {
	_, err := b.call(ctx, backupapi.Request{Action: backupapi.Forget, URL: url})
	return err
}

// Wait returns the job once it is done, or with an error once it has failed or is
// blocked. progress, if not nil, is told of each change before that.
func (b Backups) Wait(ctx context.Context, job BackupJob, progress func(BackupJob)) (BackupJob, error) {
	for began := time.Now(); ; task.Sleep(ctx, min(10*time.Millisecond+time.Since(began)/50, time.Second)) {
		j, err := b.job(ctx, backupapi.Request{Action: backupapi.Status, Job: job.Job})
		switch {
		case err != nil:
			return job, fmt.Errorf("stopped waiting, but the job may go on: %w", err)
		case j.State == backupapi.Done:
			return j, nil
		case j.State == backupapi.Failed:
			return j, fmt.Errorf("the job failed: %s", j.Error)
		case j.State == backupapi.Blocked:
			return j, fmt.Errorf("the restore is blocked, and continues once this is put right: %s", j.Error)
		case j != job && progress != nil:
			progress(j)
		}
		job = j
	}
}

// Holes lists the holes that a job has found. The cluster keeps the first 64 KiB of that list,
// for the latest job that had any. The controller's log has all of them.
func (b Backups) Holes(ctx context.Context, job BackupJob) ([]BackupHole, error) {
	resp, err := b.call(ctx, backupapi.Request{Action: backupapi.Status, Job: job.Job})
	all := make([]BackupHole, len(resp.Holes))
	for i, h := range resp.Holes {
		all[i] = BackupHole(h)
	}
	return all, err
}

// List returns the backups at a URL, oldest first.
func (b Backups) List(ctx context.Context, url string) ([]Backup, error) {
	resp, err := b.call(ctx, backupapi.Request{Action: backupapi.List, URL: url})
	all := make([]Backup, len(resp.Backups))
	for i, backup := range resp.Backups {
		all[i] = Backup(backup)
	}
	return all, err
}

// Status returns the latest jobs, newest first, and the schedule.
func (b Backups) Status(ctx context.Context) (jobs []BackupJob, schedule BackupSchedule, _ error) {
	resp, err := b.call(ctx, backupapi.Request{Action: backupapi.Status})
	jobs = make([]BackupJob, len(resp.Jobs))
	for i, j := range resp.Jobs {
		jobs[i] = BackupJob(j)
	}
	if s := resp.Schedule; s != nil {
		schedule = BackupSchedule{s.URL, time.Duration(s.Every) * time.Millisecond, s.Keep, s.Rate, time.Duration(s.MaxPause) * time.Millisecond}
	}
	return jobs, schedule, err
}

// SetSchedule replaces the schedule. The first backup to a new URL begins at once.
func (b Backups) SetSchedule(ctx context.Context, s BackupSchedule) error {
	r := backupapi.Request{Action: backupapi.Schedule, URL: s.URL, Every: s.Every.Milliseconds(), Keep: s.Keep, Rate: s.Rate, MaxPause: s.MaxPause.Milliseconds()}
	return b.c.alter(ctx, r.Message())
}

// scratchSettings returns given, after the settings that make a restored topic disposable.
func scratchSettings(given []wire.Setting) []wire.Setting {
	all := []wire.Setting{{Key: "hold", Value: "off"}, {Key: "hold.until", Value: "none"}, {Key: "protected", Value: "false"},
		{Key: "backlog.groups", Value: "none"}, {Key: "backlog.bytes", Value: "none"}}
	for _, g := range given {
		all = slices.DeleteFunc(all, func(s wire.Setting) bool { return s.Key == g.Key })
	}
	return append(all, given...)
}
