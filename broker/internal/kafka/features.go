package kafka

import (
	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/coord"
)

// levelFeature is the cluster's feature level under a name of Kafka's kind.
const levelFeature = "teralog.version"

// A feature is one of Kafka's versioned features. Here they all follow the feature level.
type feature struct {
	name     string
	versions [coord.MaxLevel + 1]int16 // by feature level; 0: off
}

var features = []feature{
	{"group.version", [...]int16{coord.Level3: 1}},
	{"transaction.version", [...]int16{coord.Level3: 2}},
	{levelFeature, [...]int16{coord.Level2: 2, coord.Level3: 3}},
}

func listFeatures(resp *protocol.APIVersionsResponse, image *coord.Image, apiVersion int16) {
	resp.FeaturesEpoch = int64(image.Level()) // clients keep the list with the highest epoch
	for _, f := range features {
		// Older clients fail on a range that begins at 0.
		if lowest := f.versions[coord.Level2]; lowest > 0 || apiVersion >= 4 {
			resp.Supported = append(resp.Supported, protocol.SupportedFeature{Name: f.name, Min: lowest, Max: f.versions[coord.MaxLevel]})
		}
		if v := f.versions[image.Level()]; v > 0 {
			resp.Finalized = append(resp.Finalized, protocol.FinalizedFeature{Name: f.name, Min: v, Max: v})
		}
	}
}
