package balance

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/internal/rules/placement"
	"github.com/teralog/teralog/wire"
)

// capacity returns the bytes that the logs in dirs may take, or -1.
func capacity(dirs ...wire.DirDescription) (bytes int64) {
	for _, d := range dirs {
		switch {
		case d.Failed:
		case d.Free < 0:
			return -1
		default:
			bytes += d.Free + max(d.Bytes, 0)
		}
	}
	return bytes
}

// freeSpace returns the free bytes of dirs, or plenty if they are unknown.
func freeSpace(dirs ...wire.DirDescription) (bytes int64) {
	if capacity(dirs...) < 0 {
		return 1 << 62
	}
	for _, d := range dirs {
		if !d.Failed {
			bytes += d.Free
		}
	}
	return bytes
}

type directory struct {
	id           wire.UUID
	share        float64
	weight, free int64
}

func (d *directory) level() float64 { return float64(d.weight) / d.share }

// directories returns those that work, without their weights, and the mean level.
func (b *broker) directories() (dirs []*directory, mean float64) {
	var capacities []int64
	for _, d := range b.Dirs {
		if !d.Failed && capacity(d) != 0 {
			dirs = append(dirs, &directory{id: d.ID, free: freeSpace(d)})
			capacities = append(capacities, capacity(d))
		}
	}
	shares := 0
	for n, share := range placement.Shares(capacities) {
		dirs[n].share = float64(share)
		shares += share
	}
	return dirs, float64(b.weight) / float64(max(shares, 1))
}

// A dirReplica is a replica that may change its directory.
type dirReplica struct {
	*partition
	was, dir *directory
}

// fill adds the broker's replicas to dirs, and returns those that can move between them.
func (b *broker) fill(dirs []*directory) (movable []dirReplica) {
	for _, p := range scattered(b.held, 0) {
		at := slices.IndexFunc(dirs, func(d *directory) bool {
			return slices.ContainsFunc(p.Replicas, func(r wire.ReplicaStatus) bool { return cmp.Or(r.NextDir, r.Dir) == d.id })
		})
		if at < 0 { // the controller chooses by free space
			d := slices.MaxFunc(dirs, func(a, b *directory) int { return cmp.Compare(a.free, b.free) })
			d.weight += p.weight
			d.free -= p.weight
			continue
		}
		dirs[at].weight += p.weight
		if p.movable {
			movable = append(movable, dirReplica{p, dirs[at], dirs[at]})
		}
	}
	return movable
}

// evenDirs plans moves between the broker's directories, for replicas that stay.
func (b *broker) evenDirs() (moves []wire.PartitionMove) {
	dirs, mean := b.directories()
	if len(dirs) < 2 {
		return nil
	}
	replicas := b.fill(dirs)
	before := levels(dirs, (*directory).level)
	for moved := true; moved; {
		moved = false
		for n := range replicas {
			moved = replicas[n].maybeMove(dirs, mean) || moved
		}
	}
	if !gains(before, levels(dirs, (*directory).level), mean, diskUse.gain, 0) {
		return nil
	}
	for _, r := range replicas {
		if r.dir != r.was {
			moves = append(moves, wire.PartitionMove{ID: r.ID, Dir: r.dir.id})
		}
	}
	return moves
}

// maybeMove puts the replica in the emptiest directory, unless that would nearly reverse the gap.
func (r *dirReplica) maybeMove(dirs []*directory, mean float64) bool {
	from, to := r.dir, r.dir
	for _, d := range dirs {
		if d.level() < to.level() && (d == r.was || r.weight <= d.free) {
			to = d
		}
	}
	gap := from.level() - to.level()
	if gap <= Tolerance*mean || float64(r.weight)*(1/from.share+1/to.share) > 1.5*gap {
		return false
	}
	from.weight -= r.weight
	to.weight += r.weight
	to.free -= r.weight
	r.dir = to
	return true
}
