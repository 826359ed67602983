package group

import (
	"cmp"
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
	first         manageapi.WaitingKey // has waited longest
	expiring      string               // a topic whose retention does not wait for their records
}

type waitingKey struct {
	manageapi.WaitingKey
	topic    wire.TopicID
	letterAt wire.Offset
}

// listWaitingKeys returns the keys in the order of their letters.
func (g *shareGroup) listWaitingKeys() (all []waitingKey) {
	if !SettingsOf(g.shard.config.Image(), g.name).Strict() {
		return nil
	}
	ids, states := g.states()
	for moved, origin := range movedKeys(states) {
		origin.Records += moved.Records
	}
	for _, id := range ids {
		topic := g.shard.config.Cluster.TopicByID(id.Topic).Name
		for _, p := range states[id].Parked {
			if p.Waiting {
				key := manageapi.WaitingKey{Topic: topic, Partition: id.Partition, Offset: p.Origin, Records: p.Records}
				all = append(all, waitingKey{key, id.Topic, p.LetterAt})
			}
		}
	}
	slices.SortFunc(all, func(a, b waitingKey) int {
		return cmp.Or(cmp.Compare(a.letterAt, b.letterAt), cmp.Compare(a.topic, b.topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	return all
}

// pageOfKeys returns the keys that req selects.
func pageOfKeys(all []waitingKey, req manageapi.DetailsRequest) (page []manageapi.WaitingKey) {
	topics := map[string]bool{}
	for _, name := range req.Topics {
		topics[name] = true
	}
	all = slices.DeleteFunc(all, func(k waitingKey) bool { return len(topics) > 0 && !topics[k.Topic] })
	all = all[min(int64(req.Skip), int64(len(all))):]
	for _, k := range all[:min(len(all), maxListedKeys)] {
		page = append(page, k.WaitingKey)
	}
	return page
}

func (g *shareGroup) waitingKeys() (w waitingKeys) {
	for i, k := range g.listWaitingKeys() {
		if i == 0 {
			w.first = k.WaitingKey
		}
		w.keys++
		w.records += k.Records
		if k.Records > 0 && w.expiring == "" && g.expires(k.topic) {
			w.expiring = k.Topic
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
	cause := fmt.Sprintf("keys of share group %q wait behind dead letters: %d, with %d later records, the first behind offset %d of %s/%d; redrive or discard the letters",
		group, w.keys, w.records, w.first.Offset, w.first.Topic, w.first.Partition)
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
