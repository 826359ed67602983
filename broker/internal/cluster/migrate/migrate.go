package migrate

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// WaysForward tells an operator how to get from an earlier release to this one.
const WaysForward = "either stop all brokers and start each with this release and --upgrade-data, or upgrade them one at a time to " +
	build.OldestPeer + " first and run `teralog cluster upgrade`"

func refusal(what string, level int) error {
	return exitcode.With(exitcode.Config, fmt.Errorf("%s is at feature level %d, and this release runs at level %d or above; %s",
		what, level, feature.MinLevel, WaysForward))
}

// CheckDir returns an error if the metadata's directory needs an upgrade that is not allowed.
// It passes a directory that it cannot read, since opening that gives the better error.
func CheckDir(disk vfs.FS, dir string, allowed bool) error {
	if level, err := storage.LevelOf(disk, dir); err == nil && level < feature.MinLevel && !allowed {
		return refusal("the data directory "+dir, level)
	}
	return nil
}

// RaiseDirs raises the directories that a broker has just opened. It passes the failure of a disk
// to tolerate, which returns whether the broker can do without that directory. A full one ends the
// start instead: taken offline, it would lose the trust in its replicas.
func RaiseDirs(dirs []*storage.Dir, tolerate func(*storage.Dir, error) bool) error {
	for _, d := range dirs {
		if err := d.RaiseLevel(feature.MinLevel); err != nil && (storage.Shortage(err) || !tolerate(d, err)) {
			return fmt.Errorf("upgrade the data directory %s: %w", d.Path(), err)
		}
	}
	return nil
}

// RaiseCluster raises the cluster's level if that is needed and allowed. c must have current
// metadata. done is called once, and after a retriable error the caller calls again.
func RaiseCluster(c *coord.Coord, allowed bool, log *slog.Logger, done func(error)) {
	from := c.Image().Level()
	switch {
	case from >= feature.MinLevel:
		done(nil)
	case !allowed:
		done(refusal("the cluster", int(from)))
	default:
		c.Submit(coord.RaiseLevel{Level: feature.MinLevel}, func(_ coord.Result, err error) {
			if c.Image().Level() < feature.MinLevel { // another broker may have been first, and gone further
				if errors.Is(err, wire.CodeUnsupported) { // from a controller of the last release
					err = fmt.Errorf("%w; %s", err, WaysForward)
				}
				done(fmt.Errorf("raise the feature level from %d to %d: %w", from, feature.MinLevel, err))
				return
			}
			log.Info("upgraded the data", "from_level", from, "to_level", feature.MinLevel)
			warnOfCompression(c.Image(), log)
			done(nil)
		})
	}
}

// MarkSyncReplicas gives the replicas of flush=sync topics the marker that level 1 did not have, until the
// broker has registered for the first time. Without it, a power cut would count as a possible loss.
func MarkSyncReplicas(image *coord.Image, dirs []*storage.Dir) error {
	if self := image.Broker(dirs[0].Node()); self == nil || self.Epoch != 0 {
		return nil
	}
	for _, d := range dirs {
		for _, found := range d.Partitions() {
			t := image.TopicByID(found.ID.Topic)
			if t == nil || found.Err != nil || d.Failed() != nil || t.Config.Flush != coord.FlushSync || !t.Config.Chosen(coord.KeyFlush) {
				continue
			}
			if err := d.MarkSync(found); err != nil {
				return fmt.Errorf("upgrade %s: %w", found.Path, err)
			}
		}
	}
	return nil
}

// warnOfCompression names the topics with a compression.type, which earlier levels stored without applying it.
func warnOfCompression(image *coord.Image, log *slog.Logger) {
	for t := range image.AllTopics() {
		if !t.Config.KeepsCodecs() {
			log.Warn("leaders now convert new batches to the topic's compression.type", "topic", t.Name,
				"fix", "to store batches as they are sent, set compression.type=producer")
		}
	}
}

// CheckRecovery returns an error if the data is too old for the recovery of a quorum, which an upgrade needs first.
func CheckRecovery(level int) error {
	if level >= feature.MinLevel {
		return nil
	}
	return exitcode.With(exitcode.Config, fmt.Errorf("the data is at feature level %d; run `teralog cluster recover` with release %s, "+
		"and then start this release with --upgrade-data", level, build.OldestPeer))
}
