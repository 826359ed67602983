package reconcile

import (
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/wire"
)

func TestPossibleReaders(t *testing.T) {
	long := strings.Repeat("x.", 70)
	names := []string{"a", "a.b", "b", ".a", "a..", "a_b", long + "1", long + "2"}
	groups := append([]string{"a b", "ü"}, names...)
	for _, group := range groups {
		for _, source := range names {
			listing := []wire.TopicMeta{{Name: wire.RetryTopic(group, source)}, {Name: wire.RetryTopic("other", source)}}
			got := possibleReaders(groups, listing)[meta.SourcePart(source)]
			if !slices.Contains(got, group) || slices.ContainsFunc(got, func(g string) bool { return groupPart(g) != groupPart(group) }) {
				t.Errorf("%q retries %q, but the readers are %q", group, source, got)
			}
		}
	}
}
