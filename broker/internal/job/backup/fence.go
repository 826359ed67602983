package backup

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
)

// claimSeries fails if a later recovery of this cluster has taken over the job's series.
// Otherwise it shuts out the earlier ones.
func (d *driver) claimSeries() error {
	series := repo.Series(d.job.ID)
	if series != d.s.state().Series { // a deletion that names another cluster's backup
		return nil
	}
	err := d.s.claimIn(d.repo, series)
	if errors.Is(err, objstore.ErrFenced) {
		return invalid("%v", err)
	}
	return err
}

// claimSchedule shuts the old voters of a recovered cluster out of the schedule's store,
// since their next backup may fall due before this cluster's. It runs when the broker starts.
func (s *Service) claimSchedule() {
	st := s.state()
	if st.Schedule == nil || st.Series == "" {
		return
	}
	r, err := s.open(s.ctx, st.Schedule.URL)
	if err != nil {
		return // the next backup reports it
	}
	if err = s.claimIn(r, st.Series); err != nil && !errors.Is(err, objstore.ErrFenced) {
		s.claim.WakeAt(s.Node.Now().Mono + maxRetryPause)
	}
}

func (s *Service) claimIn(r repo.Repo, series string) error {
	r.Key = s.Store.Keys.Current()
	return r.Fence(series, s.Node.RecoveredAt()).Claim(s.ctx)
}
