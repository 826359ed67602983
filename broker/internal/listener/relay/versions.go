package relay

import (
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// level6Versions has the clients' requests whose newest version a broker of level 6 lacks.
var level6Versions = map[wire.API]wire.Version{wire.APIDescribeTopics: 3}

// version returns the newest version of an API that every broker understands. A relayed
// request has no handshake of its own.
func (r Relay) version(api wire.API) wire.Version {
	if v, ok := level6Versions[api]; ok && r.Node.Image().Level() < feature.SafeTopicDefaults {
		return v
	}
	return api.MaxVersion()
}
