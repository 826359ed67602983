package console

import (
	"mime"
	"net/http"
	"slices"

	"github.com/teralog/teralog/wire"
)

// actionsOff returns why r may not change anything, whoever sends it, or "".
func (b *Broker) actionsOff(r *http.Request) string {
	switch {
	case b.Actions == "off":
		return "actions are off: http-actions = off"
	case b.Logins: // a browser gives a login only to the host name that asked for it
	case b.Actions != "local":
		return "actions are off, because this broker has no logins; set auth, or use teralog dev"
	case !viaLoopback(r) || !isLiteralHost(r.Host):
		return "without logins, actions need a loopback connection to an IP address or localhost"
	}
	return ""
}

var (
	crossOrigin http.CrossOriginProtection
	jsonTypes   = []string{"application/json", "application/jsonl", "application/x-ndjson"}
)

// checkAction refuses what another site could have made a browser send, with the login
// that it remembers. The media type is a second defence: another origin needs a CORS
// preflight to set it, and none is ever granted.
func (b *Broker) checkAction(r *http.Request) error {
	if crossOrigin.Check(r) != nil {
		return wire.Errorf(wire.CodeDenied, "actions from another site are refused")
	}
	if why := b.actionsOff(r); why != "" {
		return &wire.Error{Code: wire.CodeUnsupported, Message: why}
	}
	if media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); !slices.Contains(jsonTypes, media) {
		return wire.Errorf(wire.CodeInvalidRequest, "the Content-Type is %.60q; send application/json, as curl --json does", media)
	}
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return wire.Errorf(wire.CodeInvalidRequest, "the Content-Encoding %.40q is not supported", encoding)
	}
	return nil
}
