package teralogtest

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// An Option configures Start.
type Option func(*options) error

type options struct {
	brokers int
	topics  []client.TopicSpec
	config  broker.Config
	log     *slog.Logger
}

// Brokers sets the number of brokers, from 1 to 5. The default is 3, which KillLeader needs.
func Brokers(n int) Option {
	return func(o *options) error {
		if o.brokers = n; n < 1 || n > 5 {
			return fmt.Errorf("a cluster has 1 to 5 brokers, not %d", n)
		}
		return nil
	}
}

// Topic creates a topic. Each setting has the form "cleanup.policy=compact".
func Topic(name string, partitions int32, settings ...string) Option {
	return func(o *options) error {
		spec := client.TopicSpec{Name: name, Partitions: partitions}
		for _, s := range settings {
			key, value, ok := strings.Cut(s, "=")
			if !ok {
				return fmt.Errorf("topic %q: the setting %q is not key=value", name, s)
			}
			spec.Settings = append(spec.Settings, wire.Setting{Key: key, Value: value})
		}
		o.topics = append(o.topics, spec)
		return nil
	}
}

// Setting gives every broker a setting of `teralog serve`, such as "kafka-auto-create".
// Those for addresses, directories, TLS, logins and the process are refused.
func Setting(name, value string) Option {
	return func(o *options) error {
		for word := range strings.FieldsFuncSeq(strings.ToLower(name), func(r rune) bool { return r < 'a' || r > 'z' }) {
			switch word {
			case "listen", "advertise", "node", "peer", "peers", "join", "tenants", "http", "dir", "dirs", "tls", "auth", "lock", "log":
				return fmt.Errorf("a test cluster does not take the setting %q; teralog dev does", name)
			}
		}
		return o.config.Set(name, value)
	}
}

// Logger receives the brokers' logs, which are otherwise discarded.
func Logger(l *slog.Logger) Option {
	return func(o *options) error {
		if l != nil {
			o.log = l
		}
		return nil
	}
}
