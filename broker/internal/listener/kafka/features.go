package kafka

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// levelFeature is the cluster's feature level under a name of Kafka's kind.
const levelFeature = "teralog.version"

// A feature is one of Kafka's versioned features. Here they all follow the feature level.
type feature struct {
	name     string
	versions [coord.MaxLevel + 1]int16 // by feature level; 0: off
}

var features = []feature{
	{"group.version", [...]int16{coord.Level3: 1, coord.Level4: 1}},
	{"share.version", [...]int16{coord.Level4: 1}},
	{"transaction.version", [...]int16{coord.Level3: 2, coord.Level4: 2}},
	{levelFeature, [...]int16{coord.Level2: 2, coord.Level3: 3, coord.Level4: 4}},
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
		if !slices.ContainsFunc(features, func(f feature) bool { return f.name == u.Name && f.versions[level] == u.Version }) {
			return 0, errorf(protocol.InvalidUpdateVersion, "%.60q cannot be set to %d: all features follow %s, which can only rise, up to %d", u.Name, u.Version, levelFeature, coord.MaxLevel)
		}
	}
	return level, nil
}
