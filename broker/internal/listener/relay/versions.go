package relay

import (
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// level3Versions has the clients' requests whose newest version a broker of level 3 lacks.
var level3Versions = map[wire.API]wire.Version{
	wire.APIFetch: 2, wire.APIDescribeTopics: 2, wire.APIDescribeMirrors: 1, wire.APIListPartitions: 0,
	wire.APIExportDelays: 0, wire.APIImportDelays: 0, wire.APIListDelays: 0,
	wire.APIDescribeGroup: 0, wire.APISetQuota: 0, wire.APIListQuotas: 1,
	wire.APIAlterUser: 0, wire.APIListUsers: 0,
}

// level5Versions is the same for a broker of level 5.
var level5Versions = map[wire.API]wire.Version{wire.APIDescribeCluster: 1}

// level6Versions is the same for a broker of level 6.
var level6Versions = map[wire.API]wire.Version{wire.APIDescribeTopics: 3}

// version returns the newest version of an API that every broker understands. A relayed
// request has no handshake of its own.
func (r Relay) version(api wire.API) wire.Version {
	if v, ok := level3Versions[api]; ok && r.Node.Image().Level() < feature.RelayedVersions {
		return v
	}
	if v, ok := level5Versions[api]; ok && r.Node.Image().Level() < feature.RelayedListeners {
		return v
	}
	if v, ok := level6Versions[api]; ok && r.Node.Image().Level() < feature.SafeTopicDefaults {
		return v
	}
	return api.MaxVersion()
}
