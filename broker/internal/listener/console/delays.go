package console

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/wire"
)

const (
	maxShownDelays = 100
	listedKeyBytes = 128 // as in wire.PendingRecord
)

// A DelayPage lists delayed records by due time, and sums for each topic.
type DelayPage struct {
	Topics     []*delayTopic `json:"topics"`
	Records    []shownDelay  `json:"records"`        // only of topics that the caller may read
	Incomplete bool          `json:"incomplete"`     // a coordinator did not respond, or could not page
	Next       string        `json:"next,omitempty"` // the parameter after of the next page
}

type delayTopic struct {
	Topic   string `json:"topic"`
	Pending int64  `json:"pending"`
	Staged  int64  `json:"staged"`   // in open transactions
	NextDue int64  `json:"next_due"` // Unix milliseconds; 0: none
	Blocked string `json:"blocked"`
}

type shownDelay struct {
	ID         string `json:"id"`
	Topic      string `json:"topic"`
	Partition  int32  `json:"partition"`
	Due        int64  `json:"due"`
	Key        *Bytes `json:"key,omitempty"` // absent if null, or hidden by http-records
	ValueBytes uint32 `json:"value_bytes"`
	Staged     bool   `json:"staged,omitempty"` // only in the list of a key
}

func (b *Broker) listDelays(q *Query) (any, error) {
	if q.values.Has("key") {
		if q.values.Has("after") {
			q.fail("key and after exclude each other; /api/lookup/delays lists all records of a key")
		}
		return b.withLookup(q, listDelaysByKey)
	}
	after, err := wire.ParseDelayID(cmp.Or(q.Text("after"), wire.DelayID{}.String()))
	if err != nil {
		q.fail("after: %v", err)
		return nil, q.err
	}
	var only wire.TopicID
	if q.Text("topic") != "" {
		t, err := b.topic(q)
		if err != nil {
			return nil, err
		}
		only = t.ID
	}
	image, page := b.Image(), &DelayPage{Topics: []*delayTopic{}, Records: []shownDelay{}}
	shards := image.TopicByID(coord.DelaysTopic)
	if shards == nil {
		return page, nil
	}
	responses := make([]wire.ListDelaysResponse, len(shards.States))
	errs := task.Parallel(len(responses), func(i int) error {
		req := &wire.ListDelaysRequest{Shard: int32(i), Topic: only, Limit: maxShownDelays + 1, After: after}
		return b.ask(q, shards.States[i].Leader, req, &responses[i])
	})
	page.Incomplete = cmp.Or(errs...) != nil
	for _, resp := range responses {
		page.addTargets(image, resp.Targets)
	}
	page.addRecords(image, q.decoder, page.merge(responses, after), q.ShowsRecords)
	return page, nil
}

// merge returns the page's records. A coordinator that cannot page may send its first ones instead.
func (page *DelayPage) merge(responses []wire.ListDelaysResponse, after wire.DelayID) (all []wire.PendingRecord) {
	for _, resp := range responses {
		page.Incomplete = page.Incomplete || after != wire.DelayID{} && !resp.Paged
		all = append(all, resp.Records...)
	}
	all = slices.DeleteFunc(all, func(r wire.PendingRecord) bool { return r.ID.Compare(after) <= 0 })
	slices.SortFunc(all, func(a, b wire.PendingRecord) int { return a.ID.Compare(b.ID) })
	if len(all) > maxShownDelays {
		all = all[:maxShownDelays]
		page.Next = all[maxShownDelays-1].ID.String()
	}
	return all
}

func (page *DelayPage) addTargets(image *coord.Image, targets []wire.DelayTarget) {
	for _, d := range targets {
		t := image.TopicByID(d.ID.Topic)
		if t == nil {
			continue
		}
		i, found := slices.BinarySearchFunc(page.Topics, t.Name, func(sum *delayTopic, name string) int { return cmp.Compare(sum.Topic, name) })
		if !found {
			page.Topics = slices.Insert(page.Topics, i, &delayTopic{Topic: t.Name})
		}
		sum := page.Topics[i]
		sum.Pending, sum.Staged, sum.Blocked = sum.Pending+d.Pending, sum.Staged+d.Staged, cmp.Or(sum.Blocked, d.Blocked)
		if d.Pending > 0 && (sum.NextDue == 0 || d.NextDue < sum.NextDue) {
			sum.NextDue = d.NextDue
		}
	}
}

func (page *DelayPage) addRecords(image *coord.Image, d *schemaregistry.Decoder, records []wire.PendingRecord, withKeys bool) {
	for _, r := range records {
		if !withKeys {
			r.Key = nil
		}
		t := image.TopicByID(r.ID.Target.Topic)
		if t == nil {
			continue
		}
		of, _ := subjects(t.Name, nil)
		key := previewDecoded(d, of, r.Key, maxKeyBytes)
		if len(r.Key) == listedKeyBytes && key.Undecoded != "" { // it may have been cut
			key = previewOfHead(d, of, r.Key, listedKeyBytes+1)
			key.Size = listedKeyBytes
		}
		page.Records = append(page.Records, shownDelay{r.ID.String(), t.Name, r.ID.Target.Partition, r.ID.Due, key, r.ValueBytes, false})
	}
}
