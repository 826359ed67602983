package meta

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/text/pemfile"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	MaxMirrors       = 32
	maxListLength    = 256 // of addresses or patterns
	minRate, maxRate = 1 << 10, 1 << 40
)

// Altered returns the record after a request.
func Altered(image *coord.Image, req *wire.AlterMirrorRequest, keys *objstore.Keyring) (rec Record, changed bool, err error) {
	rec, exists := Find(image, req.Spec.Name)
	switch creates := req.Action == wire.MirrorCreate; {
	case creates && exists && rec.ID == req.Request:
		return rec, false, nil
	case creates && exists && rec.State == wire.MirrorPromoted && req.Spec.Failback:
		for _, l := range LinksOf(image, rec.Name) {
			if !l.Promoted() { // the new mirror would go on copying into logs that have forked
				return rec, false, host.Invalid("mirror %s is still promoting the undeleted topic %s; try again in a few seconds", rec.Name, l.Topic.Name)
			}
		}
		return Record{MirrorSpec: req.Spec, ID: req.Request, Version: rec.Version}, true, CheckSpec(req.Spec)
	case creates && exists:
		return rec, false, host.Invalid("mirror %s exists already and is %v", rec.Name, rec.State)
	case creates && len(slices.Collect(image.Items(MirrorsTable, ""))) >= MaxMirrors:
		return rec, false, host.Invalid("a cluster has at most %d mirrors", MaxMirrors)
	case creates:
		return Record{MirrorSpec: req.Spec, ID: req.Request, Version: coord.Absent}, true, CheckSpec(req.Spec)
	case !exists:
		return rec, false, host.UnknownMirror(req.Spec.Name)
	case req.Action == wire.MirrorPromoteTopics || req.Action == wire.MirrorForcePromoteTopics:
		return promoteSome(image, rec, req)
	case req.Action == wire.MirrorPromote && rec.Only != nil:
		return rec, false, errPartlyPromoting(rec)
	case req.Action > wire.MirrorSetAccess:
		return rec.requested(req.Action, rec.TakesCuts() && image.Partition(StorePartition) != nil)
	case rec.State >= wire.MirrorPromoting:
		return rec, false, host.Invalid("mirror %s is %v and cannot be changed", rec.Name, rec.State)
	case rec.FromKafka() != req.Spec.FromKafka():
		return rec, false, host.Invalid("the source of a mirror cannot change between %s and Teralog's protocol", wire.KafkaScheme)
	case req.Action == wire.MirrorUpdate && rec.Access.Mechanism == wire.SASLPlain && !slices.Equal(rec.Source, req.Spec.Source):
		return rec, false, host.Invalid("PLAIN would reveal the stored password to the new source; give the credentials again")
	case req.Action == wire.MirrorUpdate && rec.Access.Mechanism == wire.OAuthBearer && !slices.Equal(rec.Source, req.Spec.Source):
		return rec, false, host.Invalid("the new source would get the mirror's tokens; give the credentials again")
	}
	spec := req.Spec
	if req.Action == wire.MirrorUpdate {
		if spec.Access, err = (Vault{keys}).Access(rec); err != nil {
			return rec, false, host.Invalid("%v", err)
		}
	}
	rec.MirrorSpec, rec.secrets = spec, encryptedSecrets{}
	return rec, true, CheckSpec(rec.MirrorSpec)
}

// CheckSpec validates what needs no contact with the source.
func CheckSpec(spec wire.MirrorSpec) error {
	switch {
	case !wire.ValidName(spec.Name):
		return wire.Errorf(wire.CodeInvalidName, "%.60q cannot name a mirror: use A-Z a-z 0-9 . _ -", spec.Name)
	case len(spec.Source) == 0 || len(spec.Topics) == 0 || max(len(spec.Source), len(spec.Topics), len(spec.Groups)) > maxListLength:
		return host.Invalid("a mirror needs 1 to %d source addresses and topic patterns", maxListLength)
	case spec.Rate != 0 && (spec.Rate < minRate || spec.Rate > maxRate):
		return host.Invalid("the rate must be 0 for no limit, or %s to %s per second", units.FormatSize(minRate), units.FormatSize(maxRate))
	case !spec.Codec.Known() || spec.Replication < 0:
		return host.Invalid("unsupported codec %v or replication factor %d", spec.Codec, spec.Replication)
	}
	if _, err := DialOptions(spec.Access); err != nil {
		return host.Invalid("TLS: %v", err)
	}
	return cmp.Or(checkAddresses(spec), checkPatterns(spec.Topics), checkKafka(spec))
}

func checkPatterns(patterns []string) error {
	for _, pattern := range patterns {
		if _, err := path.Match(pattern, ""); err != nil {
			return host.Invalid("pattern %.60q is malformed", pattern)
		}
		if pattern == ".*" || !wire.ValidName(strings.NewReplacer("*", "x", "?", "x", "[", "x", "]", "x").Replace(pattern)) {
			return host.Invalid("%.60q is not a topic pattern: use names with the wildcards * and ?, such as 'orders*'", pattern)
		}
	}
	return nil
}

// Addresses returns the source's brokers as host:port.
func Addresses(spec wire.MirrorSpec) []string {
	all := slices.Clone(spec.Source)
	for i := 0; spec.FromKafka() && i < len(all); i++ {
		all[i] = strings.TrimPrefix(all[i], wire.KafkaScheme)
	}
	return all
}

func checkAddresses(spec wire.MirrorSpec) error {
	if strings.Contains(strings.Join(spec.Source, ""), "@") { // it must not be quoted
		return host.Invalid("a source address takes no user or password; use --source-user and --source-password-file")
	}
	for _, addr := range Addresses(spec) {
		if _, _, err := net.SplitHostPort(addr); strings.Contains(addr, "://") {
			return host.Invalid("source %.60q is not host:port; for Kafka write %sHOST:PORT,HOST:PORT", addr, wire.KafkaScheme)
		} else if err != nil {
			return host.Invalid("source %.60q is not host:port", addr)
		}
	}
	return nil
}

// checkKafka checks the options that depend on the kind of source.
func checkKafka(spec wire.MirrorSpec) error {
	switch m := spec.Access.Mechanism; {
	case !spec.FromKafka() && m != "" && m != wire.OAuthBearer:
		return host.Invalid("--source-mechanism needs a source that begins with %s, unless it is %s", wire.KafkaScheme, wire.OAuthBearer)
	case m != "" && spec.Access.User == "":
		return host.Invalid("--source-mechanism needs --source-user")
	case !spec.FromKafka():
		return nil
	case spec.Failback:
		return host.Invalid("--failback needs a Teralog source")
	case m != "" && m != wire.SCRAMSHA256 && m != wire.SCRAMSHA512 && m != wire.SASLPlain && m != wire.OAuthBearer:
		return host.Invalid("unknown mechanism %.40q; use %s, %s, %s or %s", m, wire.SCRAMSHA256, wire.SCRAMSHA512, wire.SASLPlain, wire.OAuthBearer)
	}
	return nil
}

// maxSilence is how long a source broker may send nothing while a request waits.
const maxSilence = 15 * time.Second

// DialOptions needs the secrets of a in plain text.
func DialOptions(a wire.MirrorAccess) (o rpc.DialOptions, err error) {
	o = rpc.DialOptions{Client: "mirror", Software: build.Software(), Silence: maxSilence}
	if a.User != "" {
		o.Credentials = &wire.Credentials{User: a.User, Password: a.Password, Mechanism: a.Mechanism}
	}
	if !a.TLS {
		return o, nil
	}
	o.TLS = &tls.Config{ServerName: a.ServerName, MinVersion: tls.VersionTLS12}
	if a.CA != "" {
		if o.TLS.RootCAs, err = pemfile.Pool([]byte(a.CA)); err != nil {
			return o, fmt.Errorf("the source's CA: %w", err)
		}
	}
	if a.Cert != "" || a.Key != "" {
		o.TLS.Certificates = make([]tls.Certificate, 1)
		o.TLS.Certificates[0], err = pemfile.KeyPair([]byte(a.Cert), []byte(a.Key))
	}
	return o, err
}
