package reconcile

import (
	"errors"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// recordOrigins notes whose records the mirrored dead-letter topics hold, so that this
// cluster's denials cover them. The retry topics that show it may stay in the source.
func (r *round) recordOrigins(co *task.Coro) error {
	var ops []coord.Op
	var lineage ownership.Lineage
	for _, t := range r.topics {
		if r.dryRun || !wire.IsDeadLetterTopic(t.Name) {
			continue
		}
		if lineage == nil {
			lineage = ownership.LineageOf(r.sourceNames)
		}
		l, linked := r.activeLink(t.Name)
		if !linked {
			continue
		}
		origins := lineage.Origins(t.Name)
		for _, source := range lineage[t.Name] {
			copied := r.MatchesTopic(source) && slices.Contains(r.sourceNames, source)
			if remote := ownership.RemoteSource(t.Name, source); !copied && !slices.Contains(origins, remote) {
				origins = append(origins, remote)
			}
		}
		ops = append(ops, ownership.RecordOrigins(r.Image(), l.Topic, origins)...)
	}
	return r.PutAll(co, r.Submit, ops)
}

// copyOrigins stores the origins that the source reports for t, and returns t's
// chosenSettings. local is nil if the topic is yet to be created.
func (r *round) copyOrigins(co *task.Coro, t wire.TopicMeta, local *coord.Topic) ([]wire.Setting, error) {
	d, err := r.Upstream.Describe(co, t)
	image, origins := r.Image(), originsToCopy(d, r.topics)
	switch {
	case err != nil, r.dryRun, local == nil && upstream.IsDelayTopic(d.Settings):
	case slices.Contains(d.Settings, wire.Setting{Key: coord.KeyMirrorRole, Value: "restoring"}):
		err = errors.New("the source is still restoring it") // and may not have stored its origins yet
	case len(origins) == 0:
	case local != nil:
		err = r.PutAll(co, r.Submit, ownership.RecordOrigins(image, local, origins))
	case image.AnyTopic(t.Name) != nil:
		err = errors.New("a topic of this cluster has its name; if that is in the trash, purge it")
	default:
		err = r.PutAll(co, r.Submit, ownership.ReserveOrigins(image, t.Name, meta.MirrorsTable, r.Name, origins))
	}
	return r.chosenSettings(d), err
}

// originsToCopy leaves out invalid names. A retry topic whose source is mirrored inherits an unknown
// origin from there, so that an allowance with the source's name suffices for a handler.
func originsToCopy(d wire.TopicDescription, mirrored []wire.TopicMeta) []string {
	inherits := wire.IsRetryTopic(d.Name) && slices.Contains(d.Origins, wire.Wildcard) && slices.ContainsFunc(mirrored, func(t wire.TopicMeta) bool {
		return slices.Contains(d.Origins, t.Name) && strings.Contains(d.Name, "."+t.Name+".")
	})
	return slices.DeleteFunc(d.Origins, func(origin string) bool {
		if origin == wire.Wildcard {
			return inherits
		}
		return !wire.ValidName(origin)
	})
}
