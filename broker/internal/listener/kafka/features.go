package kafka

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// levelFeature is the cluster's feature level under a name of Kafka's kind.
const levelFeature = "teralog.version"

// A kafkaFeature is one of Kafka's versioned features. Here they all follow the feature level.
type kafkaFeature struct {
	name    string
	version int16
	since   coord.Level
}

// versionAt returns the version in force at a feature level, or 0 if the feature is off.
func (f kafkaFeature) versionAt(level coord.Level) int16 {
	switch {
	case level < f.since:
		return 0
	case f.name == levelFeature:
		return int16(level)
	}
	return f.version
}

var features = []kafkaFeature{
	{name: "group.version", version: 1, since: feature.ConsumerProtocol},
	{name: "share.version", version: 1, since: feature.ShareGroups},
	{name: "transaction.version", version: 2, since: feature.TransactionsV2},
	{name: levelFeature, since: feature.KafkaListener},
}

func listFeatures(resp *protocol.APIVersionsResponse, image *coord.Image, apiVersion int16) {
	resp.FeaturesEpoch = int64(image.Level()) // clients keep the list with the highest epoch
	for _, f := range features {
		// Older clients fail on a range that begins at 0.
		if lowest := f.versionAt(feature.KafkaListener); lowest > 0 || apiVersion >= 4 {
			resp.Supported = append(resp.Supported, protocol.SupportedFeature{Name: f.name, Min: lowest, Max: f.versionAt(coord.MaxLevel)})
		}
		if v := f.versionAt(image.Level()); v > 0 {
			resp.Finalized = append(resp.Finalized, protocol.FinalizedFeature{Name: f.name, Min: v, Max: v})
		}
	}
}

func (h *clusterHandler) updateFeatures(req *protocol.UpdateFeaturesRequest) *protocol.UpdateFeaturesResponse {
	var level coord.Level
	err := h.onCurrentCluster()
	if err == nil {
		level, err = requestedLevel(h.image().Level(), req.Updates)
	}
	if err == nil {
		err = h.call(&wire.AlterClusterRequest{Action: wire.ClusterUpgrade, Value: int64(level), ValidateOnly: req.ValidateOnly})
	}
	resp := &protocol.UpdateFeaturesResponse{Code: clusterErrors.code(err), Message: message(err)}
	for _, u := range req.Updates {
		resp.Results = append(resp.Results, protocol.NamedResult{Name: u.Name, Code: resp.Code, Message: resp.Message})
	}
	return resp
}

// requestedLevel returns the feature level that has the updates. An upgrade cannot be
// undone, so only levelFeature asks for one.
func requestedLevel(level coord.Level, updates []protocol.FeatureUpdate) (coord.Level, error) {
	for _, u := range updates {
		if u.Name == levelFeature && int16(level) < u.Version && u.Version <= int16(coord.MaxLevel) {
			level = coord.Level(u.Version)
		}
	}
	for _, u := range updates {
		if !slices.ContainsFunc(features, func(f kafkaFeature) bool { return f.name == u.Name && f.versionAt(level) == u.Version }) {
			return 0, errorf(protocol.InvalidUpdateVersion, "%.60q cannot be set to %d: all features follow %s, which can only rise, up to %d", u.Name, u.Version, levelFeature, coord.MaxLevel)
		}
	}
	return level, nil
}
