package relay

import (
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// level6Versions has the clients' requests whose newest version a broker of level 6 lacks.
var level6Versions = map[wire.API]wire.Version{wire.APIProduce: 1, wire.APIDescribeTopics: 3, wire.APIListDelays: 1, wire.APIMirrorFetch: 2}

// version returns the newest version of an API that a broker understands. A relayed
// request has no handshake of its own.
func (r Relay) version(api wire.API, to wire.NodeID) wire.Version {
	v, differs := level6Versions[api]
	if b := r.Node.Image().Broker(to); !differs || b != nil && b.MaxLevel >= feature.SafeTopicDefaults {
		return api.MaxVersion()
	}
	return v
}
