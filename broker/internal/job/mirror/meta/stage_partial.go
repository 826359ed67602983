package meta

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Promotes reports whether a promotion under way, or a later one of all topics, includes a topic.
func (r Record) Promotes(topic string) bool { return r.Only == nil || cut.MatchesTopic(r.Only, topic) }

// promoteSome returns the record after a request to promote some topics.
func promoteSome(image *coord.Image, rec Record, req *wire.AlterMirrorRequest) (_ Record, changed bool, _ error) {
	patterns, force, links := req.Spec.Topics, req.Action == wire.MirrorForcePromoteTopics, LinksOf(image, rec.Name)
	if err := checkSelection(rec, patterns, links); err != nil {
		return rec, false, err
	}
	links = slices.DeleteFunc(links, func(l Link) bool { return l.Promoted() || !cut.MatchesTopic(patterns, l.Topic.Name) })
	selected := func(f FailedCopy) bool {
		return slices.ContainsFunc(links, func(l Link) bool { return l.Topic.ID == f.ID })
	}
	switch underWay, i := rec.State == wire.MirrorDraining || rec.Forks(), slices.IndexFunc(rec.FailedCopies, selected); {
	case len(links) == 0:
		return rec, false, nil
	case underWay && !slices.Equal(rec.Only, patterns):
		return rec, false, errPartlyPromoting(rec)
	case underWay && (!force || rec.Forks()):
		return rec, false, nil
	case force:
		rec.State = wire.MirrorPromoting
	case i >= 0:
		f := rec.FailedCopies[i]
		return rec, false, host.Invalid("%s/%d has failed, so only --force promotes it: %s", image.TopicByID(f.ID).Name, f.Partition, f.Reason)
	default:
		rec.State = wire.MirrorDraining
	}
	rec.Only, rec.Forced, rec.Failure, rec.FailedCopies = patterns, force, "", slices.DeleteFunc(rec.FailedCopies, selected)
	return rec, true, nil
}

func checkSelection(rec Record, patterns []string, links []Link) error {
	if !rec.FromKafka() {
		return host.Invalid("only a mirror of Kafka promotes some of its topics")
	} else if len(patterns) == 0 || len(patterns) > maxListLength {
		return host.Invalid("--topics takes 1 to %d patterns", maxListLength)
	}
	for i, pattern := range patterns {
		if !slices.ContainsFunc(links, func(l Link) bool { return cut.MatchesTopic(patterns[i:i+1], l.Topic.Name) }) {
			return cmp.Or(checkPatterns(patterns), host.Invalid("no topic of mirror %s matches %.60q", rec.Name, pattern))
		}
	}
	return nil
}

func errPartlyPromoting(rec Record) error {
	return host.Invalid("mirror %s is %v for other topics; wait for that, or cancel it with `teralog mirror resume`", rec.Name, rec.State)
}
