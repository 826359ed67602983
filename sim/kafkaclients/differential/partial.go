package differential

import (
	"reflect"
	"sort"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// With the mistakes also-topic and also-partition, a request names a topic or partition
// that does not exist, besides its own. Nearly all requests have the same fields for those.

const unknownPartition = 9

// withUnknown returns a copy of req with the step's addition, or req itself.
func (s *side) withUnknown(req kmsg.Request) kmsg.Request {
	if !s.errs("also-topic") && !s.errs("also-partition") {
		return req
	}
	out := kmsg.RequestForKey(req.Key())
	out.SetVersion(req.GetVersion())
	if err := out.ReadFrom(req.AppendTo(nil)); err != nil {
		panic("BUG: " + err.Error())
	}
	topics := topicsOf(out)
	if !topics.IsValid() || topics.Len() == 0 {
		return req
	}
	if s.errs("also-topic") {
		added, unknown := repeatFirst(topics), s.topicNamed("unknown")
		setField(added, "Topic", unknown.name)
		setField(added, "TopicID", unknown.id)
	} else if added := repeatFirst(topics.Index(0).FieldByName("Partitions")); added.Kind() == reflect.Struct {
		setField(added, "Partition", int32(unknownPartition))
	} else {
		added.SetInt(unknownPartition)
	}
	return out
}

// moveUnknownLast lets actions find the result for their own partition first.
func (s *side) moveUnknownLast(resp kmsg.Response) {
	topics := topicsOf(resp)
	if !s.errs("also-topic") && !s.errs("also-partition") || !topics.IsValid() || topics.Len() == 0 {
		return
	}
	byKey := func(list reflect.Value) { // a and b precede unknown
		key := func(i int) string { return s.describeValue("", list.Index(i)).key() }
		sort.SliceStable(list.Interface(), func(i, j int) bool { return key(i) < key(j) })
	}
	byKey(topics)
	byKey(topics.Index(0).FieldByName("Partitions"))
}

// topicsOf returns the topics of a message or of its first group, or the zero Value.
func topicsOf(message any) reflect.Value {
	v := reflect.ValueOf(message).Elem()
	if groups := v.FieldByName("Groups"); groups.IsValid() && groups.Len() > 0 && groups.Index(0).Kind() == reflect.Struct {
		v = groups.Index(0)
	}
	return v.FieldByName("Topics")
}

func repeatFirst(list reflect.Value) (added reflect.Value) {
	list.Set(reflect.Append(list, list.Index(0)))
	return list.Index(list.Len() - 1)
}

func setField(v reflect.Value, name string, value any) {
	if f := v.FieldByName(name); f.IsValid() {
		f.Set(reflect.ValueOf(value))
	}
}
