package backup

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
)

const (
	table    = "backup"
	stateKey = "state"

	maxHistory   = 8
	maxParents   = 64
	maxTextBytes = 600 // of an error or a warning
)

// A phase is how far a job has come.
type phase string

const (
	starting  phase = "starting"  // it has changed nothing yet
	unready   phase = "unready"   // create: holding nothing until a cut is possible
	cutting   phase = "cutting"   // create
	preparing phase = "preparing" // restore: creating topics, users and rules
	volatile  phase = "volatile"  // create: copying, while compaction waits
	copying   phase = "copying"
	cleaning  phase = "cleaning" // the outcome is decided
)

// state is the package's metadata item. It changes only by compare-and-set.
type state struct {
	Series  string
	Count   int      // of the backups begun
	Parents []string // the latest complete backups
	Job     job      `json:",omitzero"`
	History []backupapi.Job

	Schedule        *backupapi.Request
	ScheduledAt     int64 // when the last scheduled backup began or was cancelled, ms
	ScheduleEndedAt int64
	ScheduleOKAt    int64 // when one last succeeded, or the schedule was set
	LastSuccess     int64

	ScheduleFailure string // of the latest scheduled backup
	ManualFailure   string // of a manual one, until any succeeds
	CleanFailure    string // of the latest removal of unused objects

	Partitions, Chunks int // of the latest manifest

	version int64
}

// A job is the work in progress.
type job struct {
	backupapi.Job
	Request   backupapi.Request
	Phase     phase
	Serial    int            // rises before a plan or a manifest is written, which gets this number
	Plan      int            // the number of the plan, or for a restore of the manifest
	Key       objstore.KeyID `json:",omitzero"` // of the backup; 0: it is plain
	Recuts    int
	Opening   bool // restore: it can no longer be cancelled
	Activated bool `json:",omitzero"` // the delayed records of the copies are pending; see restoreDelays
	Imported  bool `json:",omitzero"` // restore: the metadata has its erasures
	Failure   string

	CutWarning string `json:",omitzero"` // the part of Warning that a new cut outdates
}

func (j *job) active() bool { return j.Phase != "" }

func (j *job) scheduled() bool { return j.Request.Every > 0 }

// warn adds a sentence to the warning, unless it is there.
func (j *job) warn(sentence string) {
	if !strings.Contains(j.Warning, sentence) {
		j.Warning = strings.TrimSpace(j.Warning + " " + sentence)
	}
}

func (j *job) replaceCutWarning(sentences string) {
	j.Warning = strings.TrimSpace(strings.Replace(j.Warning, j.CutWarning, "", 1))
	j.CutWarning = sentences
	j.warn(sentences)
}

// sameStage reports whether only the progress differs.
func (j *job) sameStage(other *job) bool {
	return j.Job.Job == other.Job.Job && j.Phase == other.Phase && j.Serial == other.Serial
}

// state returns the item of the current image. The caller must not change what it refers to.
func (s *Service) state() *state {
	item, _ := s.Node.Image().Get(table, stateKey)
	if st := s.cached.Load(); st != nil && st.version == item.Version {
		return st
	}
	st := &state{version: item.Version}
	if item.Version != 0 {
		if err := json.Unmarshal(item.Value, st); err != nil {
			panic(fmt.Sprintf("BUG: the backup state: %v", err))
		}
	}
	s.cached.Store(st)
	return st
}

// op returns the write of st, on the condition that the item is still as it was read.
func (st *state) op() coord.Op {
	return coord.Op{Table: table, Key: stateKey, Value: []byte(encode(st)), Expect: cmp.Or(st.version, coord.Absent)}
}

// save commits st, and records the event for a job that it ends.
func (s *Service) save(st *state, done func(error)) {
	ends := s.state().Job.active() && !st.Job.active()
	image, ops := s.Node.Image(), []coord.Op{st.op()}
	lock := st.Job.Phase == preparing && len(st.Job.Request.Topics) == 0
	if _, locked := image.Get(coord.ImportLockTable, ""); lock != locked {
		ops = append(ops, coord.Op{Table: coord.ImportLockTable, Delete: !lock})
	}
	s.Node.Coord().Submit(coord.Put{Ops: ops}, func(_ coord.Result, err error) {
		if ends && err == nil && !st.History[0].DryRun {
			s.recordEnd(st.History[0])
		}
		done(err)
	})
}

func encode(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(fmt.Sprintf("BUG: encode %T: %v", v, err))
	}
	return b.String()
}

// text returns an error as the state holds it.
func text(err error) string {
	if err == nil {
		return ""
	}
	s := err.Error()
	return strings.ToValidUTF8(s[:min(len(s), maxTextBytes)], "")
}

func (st *state) jobs() []backupapi.Job {
	if st.Job.active() {
		return append([]backupapi.Job{st.Job.Job}, st.History...)
	}
	return st.History
}

func (st *state) begin(r backupapi.Request, now int64) {
	if st.Series == "" {
		sum := sha256.Sum256(fmt.Append(nil, r.Job, now))
		st.Series = hex.EncodeToString(sum[:6])
	}
	st.Job = job{Job: backupapi.Job{Job: r.Job, Action: r.Action, URL: r.URL, ID: r.ID, State: backupapi.Running, Started: now}, Request: r, Phase: starting}
	st.Job.DryRun = r.DryRun
	if r.Action == backupapi.Create {
		st.Count++
		st.Job.ID = repo.NewID(st.Series, st.Count, now)
	}
}

// cancelled is the Failure of a job that an operator has cancelled. It is stored, and other releases compare it too.
const cancelled = "it was cancelled"

// fail decides that the job has failed. What it has written is cleaned up first.
func (st *state) fail(why string, now int64) {
	untouched := st.Job.Phase == starting
	if st.Job.Failure, st.Job.Phase, st.Job.State = why, cleaning, backupapi.Running; untouched {
		st.end(now)
	}
}

// end moves the job to the history.
func (st *state) end(now int64) {
	j := st.Job
	if j.State, j.Error = backupapi.Done, j.Failure; j.Failure != "" {
		j.State = backupapi.Failed
	}
	if j.Action == backupapi.Create && !j.DryRun {
		st.noteOutcome(&j, now)
	}
	st.Job, st.History = job{}, prepend(st.History, j.Job, maxHistory)
}

// noteOutcome keeps what the schedule, the health check and the next backup need of one that has ended.
func (st *state) noteOutcome(j *job, now int64) {
	if j.Failure == "" {
		st.Parents, st.LastSuccess, st.ManualFailure = prepend(st.Parents, j.ID, maxParents), now, ""
	}
	if !j.scheduled() || st.Schedule == nil {
		if j.Failure != cancelled {
			st.ManualFailure = j.Failure
		}
		return
	}
	switch st.ScheduleEndedAt = now; j.Failure {
	case "":
		st.ScheduleOKAt, st.ScheduleFailure = max(now, st.ScheduledAt), ""
	case cancelled:
		st.ScheduledAt = now
	default:
		st.ScheduleFailure = j.Failure
	}
}

func prepend[T any](list []T, v T, limit int) []T {
	return append([]T{v}, list[:min(len(list), limit-1)]...)
}

const (
	// retryScheduled is the longest time between the start of a scheduled backup that fails and the next.
	retryScheduled = 15 * time.Minute
	// scheduleRest lets retention and other jobs run between backups that outlast their interval.
	scheduleRest = 30 * time.Second
)

// due reports whether a scheduled backup should begin. A clock that has gone back does not stop them.
func (st *state) due(now int64) bool {
	if st.Schedule == nil || st.Job.active() {
		return false
	}
	interval := st.Schedule.Every
	if st.ScheduleFailure != "" {
		interval = min(interval, retryScheduled.Milliseconds())
	}
	since := func(t int64) int64 { return max(now-t, t-now) }
	return since(st.ScheduledAt) >= interval && since(st.ScheduleEndedAt) >= scheduleRest.Milliseconds()
}
