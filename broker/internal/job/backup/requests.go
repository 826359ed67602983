package backup

import (
	"errors"
	"regexp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	minRate     = 64 << 10
	minInterval = time.Minute
	maxInterval = 366 * 24 * time.Hour
	maxKeep     = 1000
)

var errBusy = wire.Errorf(wire.CodeBusy, "another backup request is in progress")

// Serve handles a client's request, which package ops has authorized.
func (s *Service) Serve(who *admission.Caller, m *wire.BackupRequest, reply func(wire.Message, error)) {
	respond := func(resp backupapi.Response, err error) { reply(&wire.BackupResponse{Body: encode(resp)}, err) }
	r, err := backupapi.Parse(m)
	if err == nil {
		err = s.checkRequest(who, r)
	}
	switch {
	case err != nil:
		reply(nil, err)
	case r.Action != backupapi.List:
		s.Node.Barrier(func(err error) {
			if err != nil {
				reply(nil, err)
				return
			}
			if r.Action == backupapi.Forget {
				s.forget(r.URL, func(err error) { respond(backupapi.Response{}, err) })
				return
			}
			s.change(r, respond)
		})
	case !s.listings.Submit(func() { respond(s.list(r)) }, func() { reply(nil, task.ErrPanic) }):
		reply(nil, errBusy)
	}
}

var jobName = regexp.MustCompile(`^[0-9A-Za-z-]{1,64}$`)

func (c *Config) checkRequest(who *admission.Caller, r backupapi.Request) error {
	schedule := r.Action == backupapi.Schedule
	switch {
	case r.Action == backupapi.Status, r.Action == backupapi.Cancel, r.Action == backupapi.Forget, schedule && r.URL == "" && r.Every == 0:
		return nil
	case !schedule && r.Action != backupapi.List && !jobName.MatchString(r.Job):
		return invalid("a job's name has 1 to 64 letters, digits and dashes")
	case (r.ID != "" || r.Action == backupapi.Delete) && !repo.ValidID(r.ID):
		return invalid("%.60q is not the id of a backup; see `teralog backup ls`", r.ID)
	case r.Rate != 0 && (r.Rate < minRate || r.Rate > 1<<40):
		return invalid("a rate is 64KiB to 1TiB a second, or none")
	case r.MaxPause != 0 && (r.MaxPause < minHold.Milliseconds() || r.MaxPause > maxHold.Milliseconds()):
		return invalid("the longest pause is %v to %v", minHold, maxHold)
	case len(r.WithoutErasures) > maxNamedErasures: // the audit trail must have them all
		return invalid("a restore leaves out at most %d erasures", maxNamedErasures)
	case r.Replication < 0 || r.Replication > coord.MaxReplicas:
		return invalid("a topic has 1 to %d replicas", coord.MaxReplicas)
	case schedule && (r.Every < minInterval.Milliseconds() || r.Every > maxInterval.Milliseconds() || r.Keep < 1 || r.Keep > maxKeep):
		return invalid("a schedule has an interval of 1m to 366d, and keeps 1 to %d backups", maxKeep)
	case !schedule && (r.Every != 0 || r.Keep != 0), r.Preview && r.Action != backupapi.List,
		r.Action != backupapi.Restore && !r.Preview && len(r.Topics)+len(r.Settings)+len(r.WithoutErasures) > 0,
		(r.SkipDamaged || r.DryRun) && r.Action != backupapi.Create && r.Action != backupapi.Restore:
		return invalid("the request has options that %s does not take", r.Action)
	}
	return c.CheckURL(who, r.URL)
}

func (s *Service) change(r backupapi.Request, respond func(backupapi.Response, error)) {
	st := *s.state()
	changed, err := st.apply(r, s.Node.Now().Wall)
	resp := backupapi.Response{Jobs: st.jobs(), Schedule: st.Schedule, Holes: s.holesOf(r.Job)}
	if !changed {
		respond(resp, err)
		return
	}
	s.save(&st, func(err error) {
		if errors.Is(err, wire.CodeConflict) {
			err = errBusy
		}
		respond(resp, err)
	})
}

func (st *state) apply(r backupapi.Request, now int64) (changed bool, _ error) {
	switch j := &st.Job; {
	case r.Action == backupapi.Status:
		return false, nil
	case r.Action == backupapi.Cancel:
		return st.cancel(r.Job, now)
	case r.Action == backupapi.Schedule && r.URL == "":
		st.Schedule, st.ScheduleFailure, st.ManualFailure = nil, "", ""
	case r.Action == backupapi.Schedule:
		if st.Schedule == nil || st.Schedule.URL != r.URL {
			st.ScheduledAt, st.ScheduleEndedAt, st.ScheduleOKAt = 0, 0, now
		}
		st.Schedule = &backupapi.Request{Action: backupapi.Create, URL: r.URL, Rate: r.Rate, MaxPause: r.MaxPause, Every: r.Every, Keep: r.Keep}
	case slices.ContainsFunc(st.jobs(), func(j backupapi.Job) bool { return j.Job == r.Job }):
		return false, nil
	case j.active():
		return false, wire.Errorf(wire.CodeConflict, "`backup %s` is running, and a cluster runs one job at a time; see `teralog backup status`", j.Action)
	default:
		st.begin(r, now)
	}
	return true, nil
}

func (st *state) cancel(name string, now int64) (changed bool, _ error) {
	switch j := &st.Job; {
	case !j.active() || j.Job.Job != name || j.Phase == cleaning:
		return false, nil
	case j.Opening:
		return false, invalid("the restore has copied everything, and is opening its topics")
	}
	st.fail(cancelled, now)
	return true, nil
}

func (s *Service) list(req backupapi.Request) (resp backupapi.Response, _ error) {
	if req.Preview {
		return s.previewRestore(req)
	}
	r, err := s.open(s.ctx, req.URL)
	if err != nil {
		return resp, err
	}
	entries, err := r.List()
	if err != nil {
		return resp, invalid("cannot list %s: %v", req.URL, err) // the store's client has already retried
	}
	for _, e := range entries {
		sum, err := r.Summary(e)
		b := backupapi.Backup{ID: e.ID, State: "complete", Time: sum.Time, Scheduled: sum.Scheduled, Topics: sum.Topics, Partitions: sum.Partitions, Bytes: sum.Bytes, NewBytes: sum.NewBytes}
		b.Key = e.Key.String()
		if e.Manifest == 0 {
			b.State = "incomplete"
		} else if err != nil {
			b.State, b.Error = "unreadable", text(err)
		} else if sum.Holes {
			b.Error = "backup " + e.ID + " has holes, which `teralog backup verify` lists"
		}
		resp.Backups = append(resp.Backups, b)
	}
	return resp, nil
}
