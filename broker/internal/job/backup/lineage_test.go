package backup

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/wire"
)

func TestOriginsInBackupsOfOlderVersions(t *testing.T) {
	const renamed = 1 << 61
	topics := []struct {
		name    string
		id      wire.TopicID
		created int64
		epoch   wire.Epoch
		want    string
	}{
		{"original", 5000, 1, 2000, "[]"},
		{"copy", renamed, 1, 2000, "[*]"},
		{"never-restored", renamed + 1, 1, 3, "[]"},
		{"recorded", renamed + 2, 1, 2000, "[]"},
		{"unrelated", renamed + 3, 2, 2000, "[]"},
		{"_dlq.g", 5001, 3, 0, "[* original]"},
		{wire.RetryTopic("g", "original"), 5002, 4, 0, "[original]"},
	}
	m := &repo.Manifest{Items: []repo.Item{{Table: ownership.OriginTable, Key: "recorded/"}}}
	for _, c := range topics {
		partitions := []*repo.Partition{{Position: repo.Position{Epoch: c.epoch}}}
		m.Topics = append(m.Topics, &repo.Topic{Name: c.name, ID: c.id, Created: c.created, Partitions: partitions})
	}
	for _, c := range topics {
		if got := fmt.Sprint(lineageOf(m).Origins(c.name)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
