package differential

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCompare(t *testing.T) {
	type result = kmsg.DeleteRecordsResponseTopicPartition
	f := func(kafka, ours []result, want ...string) {
		t.Helper()
		var got []string
		s := &side{prefix: "p-"}
		compare("", s.describe(kafka), s.describe(ours), func(path, kafka, ours string) {
			got = append(got, fmt.Sprint(path, " ", kafka, " ", ours))
		})
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}

	f([]result{{}, {Partition: 1}}, []result{{Partition: 1}, {}}) // in any order
	f([]result{{LowWatermark: 3}}, []result{{LowWatermark: 4}}, "[0].LowWatermark 3 4")
	f([]result{{ErrorCode: 1}}, []result{{LowWatermark: 4}}, "[0].ErrorCode OFFSET_OUT_OF_RANGE NONE")
	f([]result{{ErrorCode: 1}}, []result{{ErrorCode: 1, LowWatermark: 4}}) // a failed result has no other content
	f([]result{{}}, []result{{}, {ErrorCode: 1}}, "[0+] absent {OFFSET_OUT_OF_RANGE}")
}

func TestShorten(t *testing.T) {
	q := mustParse("Metadata; CreateTopics topic=b; Fetch; Produce v7 codec=gzip records=3; ListOffsets; Metadata; Fetch v4 committed=yes")
	got := shorten(q, func(q Sequence) bool {
		return slices.ContainsFunc(q, func(s step) bool { return s.args["codec"] == "gzip" })
	})
	if want := "Produce v7 codec=gzip; Fetch v4"; got.String() != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}

// A failure is reported as a script, which must mean the same when it is read.
func TestScriptsReadBack(t *testing.T) {
	c := &Comparison{apis: map[int16]kmsg.ApiVersionsResponseApiKey{kmsg.Fetch.Int16(): {MinVersion: 4, MaxVersion: 17}}}
	for seed := range uint64(100) {
		script := c.Generate(seed).String()
		if q, err := Parse(script); err != nil || q.String() != script {
			t.Fatalf("%q reads back as %q: %v", script, q, err)
		}
	}
}
