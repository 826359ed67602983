package shard

import (
	"errors"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	standbyInterval   = 250 * time.Millisecond // between looks at the log
	standbyRetryPause = time.Minute            // after the log could not be replayed
	// maxStandbyLag is far below the time for which compaction keeps the tombstones
	// that a standby has yet to read.
	maxStandbyLag = time.Hour
)

var errStaleStandby = errors.New("the standby no longer matches the log")

// A standby is a machine that replays a follower's log and has not been started.
type standby struct {
	shard     *Shard        // nil: none
	epoch     wire.Epoch    // of the last replayed record
	origin    int64         // see State
	currentAt int64         // when it last had nothing to replay, in stamp-clock milliseconds
	next      time.Duration // when to replay again
}

// followLog replays one chunk of what this follower knows to be committed.
func (s *slot) followLog() {
	now := s.Now()
	if !s.Standby || s.closed.Load() {
		return
	}
	if now.Mono >= s.standby.next {
		s.standby.next = now.Mono + s.advanceStandby()
	}
	s.Wheel.Set(&s.loadTimer, s.standby.next)
}

// advanceStandby returns the time until it should be called again.
func (s *slot) advanceStandby() time.Duration {
	st := s.Topic.State(s.partition)
	if st.Committed <= st.Start && s.standby.shard == nil {
		return 4 * standbyInterval
	}
	shard := s.takeStandby(st)
	shard.committed = st.Committed
	err := shard.replayChunk()
	if err != nil || shard.replayed == st.Start {
		shard.close(errStaleStandby)
		return standbyRetryPause
	}
	// The epoch is from before the read, so a truncation during it shows next time.
	s.standby.shard, s.standby.epoch = shard, st.EpochBefore(shard.replayed)
	if shard.replayed < st.Committed {
		return time.Millisecond
	}
	s.standby.currentAt = s.Now().Wall
	return standbyInterval
}

// takeStandby removes and returns the standby, or a new machine if the log does
// not continue what the standby has replayed, as after an unclean election.
func (s *slot) takeStandby(st State) *Shard {
	now := s.Now().Wall
	if old := s.standby.shard; old != nil {
		s.standby.shard = nil
		if st.Start < old.replayed && old.replayed <= st.End && st.EpochBefore(old.replayed) == s.standby.epoch &&
			st.Origin == s.standby.origin && now-s.standby.currentAt < maxStandbyLag.Milliseconds() {
			return old
		}
		old.close(errStaleStandby)
	}
	s.standby.currentAt = now
	s.standby.origin = st.Origin
	shard := &Shard{slot: s, replayed: st.Start, timers: map[*Timer]struct{}{}}
	shard.machine = s.newMachine(shard)
	return shard
}
