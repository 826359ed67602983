package backup

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/internal/api/backupapi"
)

// slowTurn is how long the driver may wait for the store before health says so.
const slowTurn = 2 * time.Minute

// Health reports, on the controller, the jobs that are stuck or have failed.
func (s *Service) Health(r *health.Report) {
	if s.Node.Coord().Controller() != s.Node.ID() {
		return
	}
	const command = "teralog backup status"
	st := s.state()
	switch j, began := &st.Job, s.driver.turnBegan.Load(); {
	case j.State == backupapi.Blocked:
		r.Problem("restore_blocked", fmt.Sprintf("the restore of backup %s cannot go on: %s", j.ID, j.Error), command)
	case j.Error != "":
		r.Warning("backup_stalled", fmt.Sprintf("backup %s of %s is waiting: %s", j.Action, j.ID, j.Error), command)
	case j.active() && began != nil && r.Now.Mono-*began > slowTurn:
		r.Warning("backup_stalled", fmt.Sprintf("backup %s of %s has waited for its store for over %v", j.Action, j.ID, slowTurn), command)
	}
	const owner = "the latest backup"
	health.Limit{Unit: "partitions", Max: repo.MaxPartitions, Command: command}.Check(r, owner, st.Partitions)
	health.Limit{Unit: "objects", Max: repo.MaxChunks, Command: command}.Check(r, owner, st.Chunks)
	if st.failure() != "" {
		r.Warning("backup_failed", "a backup failed: "+st.failure(), command)
	}
	if st.CleanFailure != "" {
		r.Warning("backup_cleanup_failed", "unused objects of backups were not removed: "+st.CleanFailure, command)
	}
	for _, l := range locations(s.Node.Image(), st) {
		if l.Trouble != "" && slices.Contains(l.Series, st.Series) {
			r.Warning("erasure_overdue", fmt.Sprintf("erasures cannot be stored beside the backups at %s: %s; if that is gone for good, run `teralog backup forget`", l.URL, l.Trouble), "teralog erasure ls")
		}
	}
	if st.overdue(r.Now.Wall) {
		r.Warning("backup_overdue", "no scheduled backup has succeeded for two intervals", command)
	}
}

func (st *state) failure() string { return cmp.Or(st.ScheduleFailure, st.ManualFailure) }

func (st *state) overdue(now int64) bool {
	return st.Schedule != nil && now-st.ScheduleOKAt > 2*st.Schedule.Every
}

// WriteMetrics writes the state of the cluster's backups, and this broker's transfers.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	st := s.state()
	w.Gauge("teralog_backup_running", "1 while the cluster creates, verifies, deletes or restores a backup.", metrics.Bool(st.Job.active()))
	w.Gauge("teralog_backup_failed", "1 if the cluster's latest backup, or its latest scheduled one, failed.", metrics.Bool(st.failure() != ""))
	w.Gauge("teralog_backup_overdue", "1 if no scheduled backup has succeeded for two intervals.", metrics.Bool(st.overdue(s.Node.Now().Wall)))
	w.Gauge("teralog_backup_last_success_seconds", "Unix time at which the cluster last completed a backup; 0: never.", float64(st.LastSuccess)/1000)
	w.Counter("teralog_backup_uploaded_bytes_total", "Bytes of records that this broker has written to backups.", float64(s.uploaded.Load()))
	w.Counter("teralog_backup_downloaded_bytes_total", "Bytes of records that this broker has read from backups.", float64(s.downloaded.Load()))
}

func (s *Service) recordEnd(j backupapi.Job) {
	kind, detail := events.BackupDone, slog.String("warning", j.Warning)
	if j.State == backupapi.Failed {
		kind, detail = events.BackupFailed, slog.String("err", j.Error)
	}
	s.Events.Record(kind, slog.String("action", j.Action), slog.String("backup", j.ID), detail)
	if s.Ended != nil {
		s.Ended(j)
	}
}
