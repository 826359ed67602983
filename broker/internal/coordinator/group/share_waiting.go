package group

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// maxListedKeys bounds the waiting keys that a description names.
const maxListedKeys = 100

// waitingKeys sums up the keys of a strict queue that wait behind dead letters.
type waitingKeys struct {
	keys, records int64
	longest       []manageapi.WaitingKey
	expiring      string // a topic whose retention does not wait for their records
}

func (g *shareGroup) waitingKeys() (w waitingKeys) {
	if !SettingsOf(g.shard.config.Image(), g.name).Strict() {
		return w
	}
	var letters []wire.Offset // parallel to w.longest
	ids, states := g.states()
	for moved, origin := range movedKeys(states) {
		origin.Records += moved.Records
	}
	for _, id := range ids {
		topic, before := g.shard.config.Cluster.TopicByID(id.Topic).Name, w.records
		for _, p := range states[id].Parked {
			if !p.Waiting {
				continue
			}
			w.keys++
			w.records += p.Records
			if at, _ := slices.BinarySearch(letters, p.LetterAt); at < maxListedKeys {
				key := manageapi.WaitingKey{Topic: topic, Partition: id.Partition, Offset: p.Origin, Records: p.Records}
				kept := min(len(letters), maxListedKeys-1)
				letters, w.longest = slices.Insert(letters[:kept], at, p.LetterAt), slices.Insert(w.longest[:kept], at, key)
			}
		}
		if w.records > before && g.expires(id.Topic) {
			w.expiring = topic
		}
	}
	return w
}

func (g *shareGroup) expires(id wire.TopicID) bool {
	t := g.shard.config.Image().TopicByID(id)
	return t != nil && t.Config.Expires() && !slices.Contains(t.AwaitedGroups(), g.name)
}

// report gives a key by its position: reading the key itself takes a right that health does not.
func (w waitingKeys) report(r *health.Report, group string) {
	if w.keys == 0 {
		return
	}
	first := w.longest[0]
	cause := fmt.Sprintf("keys of share group %q wait behind dead letters: %d, with %d later records, the first behind offset %d of %s/%d; redrive or discard the letters",
		group, w.keys, w.records, first.Offset, first.Topic, first.Partition)
	if w.expiring != "" {
		cause += fmt.Sprintf(" before the retention of %s deletes those records, or name the group in its backlog.groups", w.expiring)
	}
	r.Warning("share_keys_waiting", cause, "teralog group why "+health.Quote(group))
}

// awaitsOlder reports whether a partition's scan has reached an era that an older partition's has not.
func awaitsOlder(id wire.PartitionID, states map[wire.PartitionID]*state.State) bool {
	own := states[id]
	era := state.EraAt(own.Fences, own.Next)
	for n := int32(0); era > own.Cleared && n < int32(era); n++ {
		if st := states[wire.PartitionID{Topic: id.Topic, Partition: n}]; st == nil || state.EraAt(st.Fences, st.Next) < era {
			return true
		}
	}
	return false
}

// movedKeys maps the parked keys that wait behind a letter from before partitions were added to the
// entries of those letters, which are in other states.
func movedKeys(states map[wire.PartitionID]*state.State) map[*state.ParkedKey]*state.ParkedKey {
	type topicKey struct {
		topic wire.TopicID
		key   uint64
	}
	type letter struct {
		era   state.Era
		entry *state.ParkedKey
	}
	letters := map[topicKey]letter{}
	for _, id := range sortedIDs(states) {
		st := states[id]
		for i, p := range st.Parked {
			k, era := topicKey{id.Topic, p.Key}, state.EraAt(st.Fences, p.Origin)
			if first, known := letters[k]; p.Waiting && (!known || era < first.era) {
				letters[k] = letter{era, &st.Parked[i]}
			}
		}
	}
	moved := map[*state.ParkedKey]*state.ParkedKey{}
	for id, st := range states {
		for i, p := range st.Parked {
			if l, known := letters[topicKey{id.Topic, p.Key}]; known && !p.Waiting && l.era < state.EraAt(st.Fences, p.From) {
				moved[&st.Parked[i]] = l.entry
			}
		}
	}
	return moved
}
