package kafka

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// levelFeature is the cluster's feature level under a name of Kafka's kind.
const levelFeature = "teralog.version"

// A kafkaFeature is one of Kafka's versioned features. Only levelFeature ever changes.
type kafkaFeature struct {
	name    string
	version int16
}

// versionAt returns the version in force at a feature level.
func (f kafkaFeature) versionAt(level coord.Level) int16 {
	if f.name == levelFeature {
		return int16(level)
	}
	return f.version
}

var features = []kafkaFeature{
	{name: "group.version", version: 1},
	{name: "share.version", version: 1},
	{name: "transaction.version", version: 2},
	{name: levelFeature},
}

func listFeatures(resp *protocol.APIVersionsResponse, image *coord.Image) {
	resp.FeaturesEpoch = int64(image.Level()) // clients keep the list with the highest epoch
	for _, f := range features {
		resp.Supported = append(resp.Supported, protocol.SupportedFeature{Name: f.name, Min: f.versionAt(feature.MinLevel), Max: f.versionAt(coord.MaxLevel)})
		v := f.versionAt(image.Level())
		resp.Finalized = append(resp.Finalized, protocol.FinalizedFeature{Name: f.name, Min: v, Max: v})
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
