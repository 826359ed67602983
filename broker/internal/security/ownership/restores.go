package ownership

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// Where the versions that recorded no origins left traces of their restores.
const (
	importTable           = "imports" // by topic id
	backupTable, stateKey = "backup", "state"
)

// RestoredID returns the id that a restore of single topics gives to the copy of a topic.
func RestoredID(job backupapi.Job, original wire.TopicID) wire.TopicID {
	sum := sha256.Sum256(fmt.Append(nil, job.Job, job.Started, original))
	return wire.TopicID(binary.LittleEndian.Uint64(sum[:])>>2 | 1<<61)
}

// likeRestoredID also holds for a quarter of the ordinary ids.
func likeRestoredID(id wire.TopicID) bool { return id>>61 == 1 }

// MayBeRenamed reports whether a topic could come from a restore under another name.
// Dead letters and audit trails have rules of their own.
func MayBeRenamed(name string, id wire.TopicID) bool {
	return likeRestoredID(id) && !wire.IsDeadLetterTopic(name) && !strings.HasPrefix(name, backupapi.AuditPrefix)
}

// addOldRestores adds the origins of the topics that an older version has restored. A copy has
// its original's time of creation, and an id that proves the link while the job is remembered.
func (l Lineage) addOldRestores(image *coord.Image, holders []holder) {
	holders = slices.DeleteFunc(slices.Clone(holders), func(h holder) bool {
		return !h.unexplained(image)
	})
	if len(holders) == 0 {
		return
	}
	byTime := map[int64][]*coord.Topic{}
	for t := range image.AllTopics() {
		if !t.Internal() {
			byTime[t.Created] = append(byTime[t.Created], t)
		}
	}
	jobs, wholeUntil := backupHistory(image), endOfWholeRestore(image)
	for _, h := range holders {
		t := image.TopicByID(h.id)
		twins := byTime[t.Created]
		original := slices.IndexFunc(twins, func(twin *coord.Topic) bool {
			return slices.ContainsFunc(jobs, func(j backupapi.Job) bool { return RestoredID(j, twin.ID) == t.ID })
		})
		imported, _ := image.Get(importTable, idOf(t))
		if original >= 0 {
			l.add(t.Name, twins[original].Name)
		} else if imported.Version > wholeUntil || len(twins) > 1 {
			l.AddUnknown(t.Name)
		}
	}
}

func backupHistory(image *coord.Image) []backupapi.Job {
	var state struct{ History []backupapi.Job }
	if item, _ := image.Get(backupTable, stateKey); json.Unmarshal(item.Value, &state) != nil {
		return nil
	}
	return state.History
}

// endOfWholeRestore returns a version of importTable up to which all topics kept their names.
// Only a whole restore keeps ids, and it needs an empty cluster.
func endOfWholeRestore(image *coord.Image) (version int64) {
	for item := range image.Items(importTable, "") {
		if id, err := strconv.ParseUint(item.Key, 10, 64); err == nil && !likeRestoredID(wire.TopicID(id)) {
			version = max(version, item.Version)
		}
	}
	return version
}

// ForBackup returns OriginTable with all that the image shows, so that a restore need not guess.
func ForBackup(image *coord.Image) (all []coord.Op) {
	for item := range image.Items(OriginTable, "") {
		if !void(image, item) {
			all = append(all, coord.Op{Table: OriginTable, Key: item.Key, Value: item.Value})
		}
	}
	all = append(all, NewIndex(image, nil).missing()...)
	for t := range image.AllTopics() {
		if MayBeRenamed(t.Name, t.ID) && image.ImportEpoch(t.ID) == 0 {
			all = append(all, RecordComplete(image, t)...)
		}
	}
	return all
}
