package delay

import (
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// ClaimTable holds a Claim for each partition of a delay topic.
const ClaimTable = "delay.claims"

var errUnclaimed = errors.New("it waits for the controller, or for the coordinator of its previous target, " +
	"which first delivers the bad records that it has taken")

// A Claim names the one route that may take the records of a partition. Each target has its
// own shard, so when delay.target changes, the position passes through the metadata:
//
//	open -the route ends-> closing -its shard adds its position-> free -the next shard has stored that-> open
//
// Each step is conditional on the version of the one before.
//
// A partition of NAME.invalid has a claim as well, without a position; see invalidRoute.
type Claim struct {
	Route
	phase    claimPhase
	position position // while free
	version  int64    // coord.Absent before the first claim
}

type claimPhase uint8

const (
	claimFree claimPhase = iota
	claimOpen
	claimClosing
)

// ClaimOf returns the claim on a partition.
func ClaimOf(image *coord.Image, source wire.PartitionID) Claim {
	if item, ok := image.Get(ClaimTable, source.String()); ok {
		return decodeClaim(item)
	}
	return Claim{Route: Route{Source: source}, position: position{0, wire.NoEpoch}, version: coord.Absent}
}

// Claims yields all stored claims.
func Claims(image *coord.Image) iter.Seq[Claim] {
	return func(yield func(Claim) bool) {
		for item := range image.Items(ClaimTable, "") {
			if !yield(decodeClaim(item)) {
				return
			}
		}
	}
}

func decodeClaim(item coord.Item) Claim {
	r := wire.NewReader(item.Value)
	return Claim{
		Route:    Route{readPartition(r), wire.TopicID(r.U64())},
		phase:    claimPhase(r.U8()),
		position: position{wire.Offset(r.I64()), wire.Epoch(r.I32())},
		version:  item.Version,
	}
}

func (c Claim) op() coord.Op {
	b := wire.Append8(wire.Append64(appendPartition(nil, c.Source), c.Target), c.phase)
	b = wire.Append32(wire.Append64(b, c.position.offset), c.position.epoch)
	return coord.Op{Table: ClaimTable, Key: c.Source.String(), Value: b, Expect: c.version}
}

// mayTake reports whether r holds the claim on its source.
func (r Route) mayTake(image *coord.Image) bool {
	c := ClaimOf(image, r.Source)
	return c.Route == r && c.phase == claimOpen ||
		mem.Mutant("delay topic taken without a claim")
}

func takesInvalid(t *coord.Topic) bool {
	return t != nil && strings.HasSuffix(t.Name, coord.InvalidDelaysSuffix) && t.Config.DelayTarget == ""
}

// invalidRoute returns the claim that r needs before it takes bad records, if any. It keeps two
// shards from releasing there when a delay topic is deleted, and created again with another target.
func (r Route) invalidRoute(image *coord.Image) (_ Route, needed bool) {
	source := image.TopicByID(r.Source.Topic)
	if source == nil {
		return r, false
	}
	invalid := image.Topic(source.Name + coord.InvalidDelaysSuffix)
	if !takesInvalid(invalid) {
		return r, false
	}
	r.Source.Topic = invalid.ID
	return r, image.Partition(r.Source) != nil
}

// owner undoes invalidRoute, and returns any other route as it is.
func (r Route) owner(image *coord.Image) Route {
	if t := image.TopicByID(r.Source.Topic); takesInvalid(t) {
		if source := image.Topic(strings.TrimSuffix(t.Name, coord.InvalidDelaysSuffix)); source != nil {
			r.Source.Topic = source.ID
		}
	}
	return r
}

// maxClaimSteps bounds the claims that one metadata write changes.
const maxClaimSteps = 1024

// advanceClaims takes the next step for each claim that this shard holds or wants. It reports whether
// only a change of the metadata can bring another.
func (s *intakes) advanceClaims(routes []Route) (settled bool) {
	topics := s.m.c.config.Topics
	image := topics.Image()
	if s.claiming {
		return false
	}
	settled = true
	var ops []coord.Op
	for _, r := range routes {
		if c := ClaimOf(image, r.Source); c.phase == claimFree && topics.Current(r) {
			ops = append(ops, s.open(c, r))
		}
		if invalid, ok := r.invalidRoute(image); ok && topics.Current(r) {
			if c := ClaimOf(image, invalid.Source); c.phase == claimFree {
				c.Route, c.phase = invalid, claimOpen
				ops = append(ops, c.op())
			}
		}
	}
	for _, source := range topics.Claimed(s.m.shard.Partition()) {
		c := ClaimOf(image, source)
		settled = settled && c.phase != claimClosing
		if op, due := s.giveUp(c, image); due {
			ops = append(ops, op)
		}
	}
	if len(ops) == 0 {
		return settled
	}
	s.claiming = true
	s.m.shard.Confirm(func(err error) { // a deposed coordinator has old positions
		if err != nil {
			return
		}
		topics.Put(ops[:min(len(ops), maxClaimSteps)], func(err error) {
			s.m.shard.Post(func() {
				s.claiming = false
				if err == nil {
					s.timer.Reset(minRetryPause)
				} else {
					s.timer.Reset(intakeWait)
				}
			})
		})
	})
	return false
}

// hasClaims reports whether the shard holds one, which it may have to give up.
func (s *intakes) hasClaims() bool {
	topics := s.m.c.config.Topics
	return slices.ContainsFunc(topics.Claimed(s.m.shard.Partition()), func(source wire.PartitionID) bool {
		return ClaimOf(topics.Image(), source).phase != claimFree
	})
}

// open stores the position of a free claim, and returns the step that gives it to r.
func (s *intakes) open(c Claim, r Route) coord.Op {
	if in := s.all[r]; c.version != coord.Absent && in.stored != c.position {
		in.fetch = nil
		s.logPosition(in, c.position)
		s.m.write()
	}
	c.Route, c.phase = r, claimOpen
	return c.op()
}

// giveUp returns the next step for a claim of this shard whose route has ended.
func (s *intakes) giveUp(c Claim, image *coord.Image) (op coord.Op, due bool) {
	switch {
	case c.version == coord.Absent || s.m.c.Shard(c.TargetPartition()) != s.m.shard.Partition():
		return op, false
	case image.Partition(c.Source) == nil:
		return coord.Op{Table: ClaimTable, Key: c.Source.String(), Delete: true, Expect: c.version}, true
	case c.phase == claimOpen && !s.m.c.config.Topics.Current(c.Route.owner(image)):
		c.phase = claimClosing
	case c.phase == claimClosing && !s.holdsInvalid(c.Source, image):
		c.phase = claimFree
		if in := s.all[c.Route]; in != nil {
			c.position = in.stored
		}
	default:
		return op, false
	}
	return c.op(), true
}

// holdsInvalid reports whether undeliverable records of a source are pending in this shard. The next shard
// releases into the same partition under the same producer id, and would hide whether they have arrived.
func (s *intakes) holdsInvalid(source wire.PartitionID, image *coord.Image) bool {
	invalid := image.TopicByID(source.Topic)
	if !takesInvalid(invalid) {
		invalid = image.Topic(invalid.Name + coord.InvalidDelaysSuffix)
	}
	if invalid == nil {
		return false
	}
	i, ok := s.m.search(wire.PartitionID{Topic: invalid.ID, Partition: source.Partition})
	return ok && s.m.targets[i].pending > 0
}
