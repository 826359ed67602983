package coord

import (
	"math"
	"testing"

	"github.com/teralog/teralog/wire"
)

// importing returns a cluster, and the command that begins to restore p0's topic in it.
func importing(t *testing.T) (*scene, ImportTopic) {
	s := newScene(t, 3)
	s.do(RaiseLevel{MaxLevel})
	return s, ImportTopic{Step: ImportBegin, ID: p0.Topic, Name: "t", Partitions: 2, Replication: 3}
}

func TestImportBeginsAboveEveryOldEpoch(t *testing.T) {
	for _, newest := range []wire.Epoch{0, 1 << 20} {
		s, begin := importing(t)
		begin.Epoch = newest
		s.do(begin)
		s.equal(s.Partition(p0).LeaderEpoch, max(newest, epochFloor(s.env.now.Wall))+importEpochGap)
		_, repeats := s.Imported(p0.Topic)
		s.equal(repeats, 0)
	}
}

func TestImportRefusesImpossibleEpochs(t *testing.T) {
	s, begin := importing(t)
	for _, begin.Epoch = range []wire.Epoch{-1, math.MaxInt32} {
		s.refuses(begin, "leader epoch")
	}
	begin.Epoch = 0
	for _, partitions := range []int{0, 2} {
		begin.Growths = []wire.Growth{pendingGrowth(partitions)}
		s.refuses(begin, "cannot have grown")
	}
}

func TestImportFinishesOnlyUnderTheLeadersThatWereChecked(t *testing.T) {
	s, begin := importing(t)
	s.do(begin)
	finish := ImportTopic{Step: ImportFinish, ID: p0.Topic, EpochSum: 2 * int64(s.ImportEpoch(p0.Topic))}
	s.fence(s.Partition(p0).Leader)
	s.refuses(finish, "has a new leader")
	finish.EpochSum++
	s.do(finish)
}

func TestImportThatALostQuorumMayHaveFinishedIsKept(t *testing.T) {
	for _, recovered := range []bool{false, true} {
		s, begin := importing(t)
		s.do(begin)
		if recovered {
			s.recoverQuorum()
		}
		s.do(ImportTopic{Step: ImportDiscard, ID: p0.Topic})
		s.equal(s.TopicByID(p0.Topic) != nil, recovered)
	}
}
