package differential

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// ignoredFields hold prose, addresses, sizes on disk and times.
var ignoredFields = strings.Fields(`Version UnknownTags ThrottleMillis ErrorMessage AcknowledgeErrorMessage Documentation
	Port ClusterID Dir Size TotalBytes UsableBytes FinalizedFeaturesEpoch LastFetchTimestamp LastCaughtUpTimestamp ReplicaDirectoryID`)

// opaqueFields hold numbers that clients only send back or display. Their signs are compared.
var opaqueFields = strings.Fields(`ProducerEpoch MemberEpoch GroupEpoch AssignmentEpoch Epoch LeaderEpoch SessionID CoordinatorEpoch`)

// keyFields identify the elements of a list, whose order is not compared.
var keyFields = strings.Fields(`Topic TopicID Partition Group GroupID MemberID TransactionalID ProducerID
	Name ResourceName User Mechanism Principal Key Feature ApiKey NodeID`)

var (
	// prefixPattern matches the prefix of any sequence's names.
	prefixPattern = regexp.MustCompile(`seq[0-9a-z]+-[0-9]+-`)
	// memberSuffix is what a coordinator appends to a client id or instance id.
	memberSuffix = regexp.MustCompile(`(m\d|i\d)-[-0-9a-f]{32,36}$`)
)

// describe converts a value to a form that does not depend on the side.
func (s *side) describe(value any) *node { return s.describeValue("", reflect.ValueOf(value)) }

func (s *side) describeValue(field string, v reflect.Value) *node {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return leaf("null")
		}
		return s.describeValue(field, v.Elem())
	case reflect.Struct:
		n := &node{children: map[string]*node{}}
		for f, value := range v.Fields() {
			if !slices.Contains(ignoredFields, f.Name) {
				n.children[f.Name] = s.describeValue(f.Name, value)
			}
		}
		return n
	case reflect.Slice:
		return s.describeList(field, v)
	case reflect.Array:
		if v.IsZero() {
			return leaf("")
		}
		return leaf(cmp.Or(s.aliases[fmt.Sprint(v)], "unknown-id"))
	case reflect.String:
		return leaf(s.describeText(v.String()))
	case reflect.Int16, reflect.Int32, reflect.Int64:
		return leaf(s.describeNumber(field, v.Int()))
	}
	return leaf(v.Interface())
}

func (s *side) describeText(text string) string {
	if alias, ok := s.aliases[text]; ok {
		return alias
	}
	return memberSuffix.ReplaceAllString(strings.ReplaceAll(text, s.prefix, ""), "$1")
}

func (s *side) describeNumber(field string, n int64) string {
	switch {
	case strings.HasSuffix(field, "ErrorCode"):
		return codeName(int16(n))
	case n < 0:
	case field == "ProducerID":
		return cmp.Or(s.aliases[producerKey(n)], "unknown-id")
	case field == "SessionID" && n == 0:
	case slices.Contains(opaqueFields, field):
		return "n"
	case strings.HasSuffix(field, "Timestamp") || field == "LogAppendTime":
		if since := n - s.start; since < recordAge.Milliseconds()/2 {
			return fmt.Sprint("start+", since)
		}
		return "now"
	}
	return fmt.Sprint(n)
}

func codeName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	return kerr.TypedErrorForCode(code).Message
}

func (s *side) describeList(field string, v reflect.Value) *node {
	switch v.Type().Elem().Kind() {
	case reflect.Uint8:
		return leaf(fmt.Sprintf("%q", strings.ReplaceAll(string(v.Bytes()), s.prefix, "")))
	case reflect.Struct:
	default:
		var elements []string
		for _, e := range v.Seq2() {
			elements = append(elements, s.describeValue(field, e).value)
		}
		slices.Sort(elements)
		return leaf(elements)
	}
	list := &node{children: map[string]*node{}, isList: true}
	for _, e := range v.Seq2() {
		element := s.describeValue(field, e)
		key := element.key()
		if prefixPattern.MatchString(key) || strings.HasPrefix(key, "__") && key != metadataTopic {
			continue // of another sequence, or one of Kafka's internal topics
		}
		for list.children[key] != nil {
			key += "+"
		}
		list.children[key] = element
	}
	return list
}

// key returns the first of keyFields that has a value.
func (n *node) key() string {
	for _, field := range keyFields {
		if f := n.children[field]; f != nil && f.value != "" && f.value != "null" {
			return f.value
		}
	}
	return ""
}
