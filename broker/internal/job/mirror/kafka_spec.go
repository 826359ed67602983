package mirror

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// addresses returns the source's brokers as host:port.
func addresses(spec wire.MirrorSpec) []string {
	all := slices.Clone(spec.Source)
	for i := 0; spec.FromKafka() && i < len(all); i++ {
		all[i] = strings.TrimPrefix(all[i], wire.KafkaScheme)
	}
	return all
}

func checkAddresses(spec wire.MirrorSpec) error {
	if strings.Contains(strings.Join(spec.Source, ""), "@") { // it must not be quoted
		return invalid("a source address takes no user or password; use --source-user and --source-password-file")
	}
	for _, addr := range addresses(spec) {
		if _, _, err := net.SplitHostPort(addr); strings.Contains(addr, "://") {
			return invalid("source %.60q is not host:port; for Kafka write %sHOST:PORT,HOST:PORT", addr, wire.KafkaScheme)
		} else if err != nil {
			return invalid("source %.60q is not host:port", addr)
		}
	}
	return nil
}

// checkKafka checks the options that depend on the kind of source.
func checkKafka(image *coord.Image, spec wire.MirrorSpec) error {
	switch m := spec.Access.Mechanism; {
	case !spec.FromKafka() && m != "" && m != wire.OAuthBearer:
		return invalid("--source-mechanism needs a source that begins with %s, unless it is %s", wire.KafkaScheme, wire.OAuthBearer)
	case m != "" && spec.Access.User == "":
		return invalid("--source-mechanism needs --source-user")
	case m == wire.OAuthBearer && image.Level() < feature.Tokens:
		return image.Require(feature.Tokens, "mirrors that log in with tokens")
	case !spec.FromKafka() && spec.ACLs:
		return image.Require(feature.MirroredAccess, "--acls with a Teralog source")
	case !spec.FromKafka():
		return nil
	case spec.Failback:
		return invalid("--failback needs a Teralog source")
	case m != "" && m != wire.SCRAMSHA256 && m != wire.SCRAMSHA512 && m != wire.SASLPlain && m != wire.OAuthBearer:
		return invalid("unknown mechanism %.40q; use %s, %s, %s or %s", m, wire.SCRAMSHA256, wire.SCRAMSHA512, wire.SASLPlain, wire.OAuthBearer)
	}
	return image.Require(feature.KafkaMirrors, "mirrors of Kafka")
}

// suggestKafka adds a hint if a new source took the connection and did not answer. Kafka
// closes it at the first native frame, or waits for more.
func suggestKafka(rec record, err error) error {
	if rec.FromKafka() || rec.cluster != (wire.UUID{}) || !errors.Is(err, wire.ErrConnLost) && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("%w; if the source is Kafka, write --source %s", err, health.Quote(wire.KafkaScheme+strings.Join(rec.Source, ",")))
}
