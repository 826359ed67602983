package group

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// followRewinds returns the offsets that lie beyond a mirror's fork to it, since other records
// will take their place. Unlike a loss, a fork is in the metadata, so this precedes each request.
func (s *machine) followRewinds() {
	image := s.config.Image()
	version := image.TableVersion(coord.RewindTable)
	if version == s.losses.rewinds || mem.Mutant("group offset stays beyond a fork") {
		return
	}
	s.losses.rewinds = version
	for _, g := range sortedValues(s.groups) {
		for _, id := range sortedIDs(g.offsets) {
			g.followRewind(image, id)
		}
	}
}

func (g *group) followRewind(image *coord.Image, id wire.PartitionID) {
	o, ok := g.offsets[id]
	p := image.Partition(id)
	epoch, fork := image.Rewind(id)
	if !ok || p == nil || o.asOf == wire.NoEpoch || o.asOf >= epoch {
		return
	}
	// Members may have read beyond the fork. Those that died with a lost site would also keep
	// the mirror from committing until their sessions end.
	g.removeMembers("may have read records that a mirror has voided")
	if o.asOf >= p.LossEpoch { // else the check of that loss is still due
		o.asOf = epoch
	}
	from := o.shareState().Next
	o = o.clipped(fork, g.isShare())
	o.epoch, o.emptyUntil = wire.NoEpoch, 0
	g.shard.Append(g.store(id, o)...)
	if from > fork {
		g.shard.reportRewind(Rewind{Group: g.name, ID: id, From: from, To: fork})
	}
}

func (g *group) removeMembers(why string) {
	for _, m := range g.sortedMembers() {
		if g.members[m.base().id] == m {
			g.remove(m, why)
		}
	}
}

func (s *machine) reportRewind(r Rewind) {
	s.Commit(func(err error) {
		if err == nil {
			s.config.OnRewind(r)
		}
	})
}
