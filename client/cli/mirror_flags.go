package cli

import (
	"cmp"
	"flag"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// mirrorFlags are the flags of mirror create and alter.
type mirrorFlags struct {
	*flags
	source, topics, groups        list
	rate                          string
	codec                         *string
	replication                   int
	failback, acls                bool
	user, passwordFile, mechanism string
	sourceTLS                     client.TLSFiles
}

func newMirrorFlags(f *flags) *mirrorFlags {
	m := &mirrorFlags{flags: f}
	f.Var(&m.source, "source", "brokers of the source cluster, separated by commas; kafka://HOST:PORT,… for Kafka")
	f.Var(&m.topics, "topics", "topics to copy, separated by commas; * and ? are wildcards")
	f.Var(&m.groups, "groups", "groups whose offsets are copied, with wildcards as in --topics, or none (default *)")
	f.StringVar(&m.rate, "rate", "none", "limit in bytes per second on the network, such as 100MB")
	m.codec = f.Choice("compression", "compression of the transfer", "snappy", "zstd", "gzip", "none")
	f.IntVar(&m.replication, "replicas", 0, "replication factor of new topics; 0: this cluster's default")
	f.BoolVar(&m.failback, "failback", false, "follow the source after a forced promotion of either cluster, quarantining this one's later records")
	f.BoolVar(&m.acls, "acls", false, "copy ACLs, from Teralog also users and quotas, and follow their changes")
	f.StringVar(&m.mechanism, "source-mechanism", "", "login at the source: scram-sha-256 (the default) or oauthbearer; at Kafka also scram-sha-512 or plain")
	f.StringVar(&m.user, "source-user", "", "user in the source cluster; with oauthbearer, the client's id at the brokers' mirror-token-url")
	f.StringVar(&m.passwordFile, "source-password-file", "", "file with the password of --source-user (or TERALOG_CLIENT_SOURCE_PASSWORD)")
	f.BoolVar(&m.sourceTLS.On, "source-tls", false, "use TLS to the source; implied by the other --source-tls flags")
	f.StringVar(&m.sourceTLS.CA, "source-tls-ca", "", "PEM file of the CAs of the source's brokers")
	f.StringVar(&m.sourceTLS.Cert, "source-tls-cert", "", "PEM file of a client certificate for the source")
	f.StringVar(&m.sourceTLS.Key, "source-tls-key", "", "PEM file of its key")
	f.StringVar(&m.sourceTLS.ServerName, "source-tls-server-name", "", "name in the source's certificates")
	return m
}

// apply changes what the command line names, and reports whether that includes Access.
func (m *mirrorFlags) apply(spec *wire.MirrorSpec) (setAccess bool, err error) {
	if m.replication < 0 || m.replication > math.MaxInt16 {
		return false, usageError("--replicas %d is out of range", m.replication)
	}
	m.Visit(func(f *flag.Flag) {
		var bad error
		switch f.Name {
		case "source":
			spec.Source = splitSource(m.source)
		case "topics":
			spec.Topics = splitPatterns(m.topics)
		case "groups":
			spec.Groups = slices.DeleteFunc(splitPatterns(m.groups), func(g string) bool { return g == "none" })
		case "rate":
			if spec.Rate = 0; m.rate != "none" {
				spec.Rate, bad = units.ParseSize(strings.TrimSuffix(m.rate, "/s"))
			}
		case "compression":
			spec.Codec, bad = wire.ParseCodec(*m.codec)
		case "replicas":
			spec.Replication = int16(m.replication)
		case "acls":
			spec.ACLs = m.acls
		case "failback":
			spec.Failback = m.failback
		}
		if setAccess = setAccess || strings.HasPrefix(f.Name, "source-"); bad != nil {
			err = usageError("--%s: %w", f.Name, bad)
		}
	})
	if setAccess && err == nil {
		spec.Access, err = m.access()
	}
	return setAccess, err
}

// splitSource accepts the scheme in any case, and a slash after a Kafka address.
func splitSource(values list) []string {
	all := splitPatterns(values)
	for i, addr := range all {
		if scheme, rest, ok := strings.Cut(addr, "://"); ok && strings.EqualFold(scheme+"://", wire.KafkaScheme) {
			addr = wire.KafkaScheme + rest
		}
		if all[i] = addr; !strings.HasSuffix(addr, "://") {
			all[i] = strings.TrimSuffix(addr, "/")
		}
	}
	return all
}

func splitPatterns(values list) (all []string) {
	for _, value := range values {
		for s := range strings.SplitSeq(textfile.Unquote(strings.TrimSpace(value)), ",") {
			if s = strings.TrimSpace(s); s != "" {
				all = append(all, s)
			}
		}
	}
	return all
}

func (m *mirrorFlags) access() (a wire.MirrorAccess, err error) {
	read := func(name string) string {
		text, bad := readCredential(name)
		err = cmp.Or(err, bad)
		return text
	}
	t := m.sourceTLS
	a = wire.MirrorAccess{User: m.user, TLS: t != client.TLSFiles{}, ServerName: t.ServerName, CA: read(t.CA), Cert: read(t.Cert), Key: read(t.Key)}
	a.Mechanism = wire.Mechanism(strings.ToUpper(strings.ReplaceAll(strings.TrimSpace(m.mechanism), "_", "-")))
	if text := read(m.passwordFile); text != "" && err == nil {
		if a.Password, err = wire.ParsePasswordFile([]byte(text)); err != nil {
			err = usageError("%s: %w", m.passwordFile, err)
		}
	} else if a.User != "" {
		a.Password = os.Getenv("TERALOG_CLIENT_SOURCE_PASSWORD")
	}
	if err == nil && (a.User == "") != (a.Password == "") {
		err = usageError("--source-user and a password (--source-password-file or TERALOG_CLIENT_SOURCE_PASSWORD) go together")
	}
	return a, err
}

// readCredential returns the text of a small file with LF line ends; "" for no name.
func readCredential(name string) (string, error) {
	if name == "" {
		return "", nil
	}
	f, err := os.Open(name)
	if err != nil {
		return "", usageError("%w", err)
	}
	defer f.Close()
	b, readErr := io.ReadAll(io.LimitReader(f, wire.MaxString))
	if len(b) == wire.MaxString {
		return "", usageError("%s must be smaller than %s", name, units.FormatSize(wire.MaxString))
	}
	lines, err := textfile.Lines(b)
	text := strings.Join(lines, "\n") + "\n"
	if err = cmp.Or(readErr, err, textfile.CheckUTF8([]byte(text))); err != nil {
		return "", usageError("%s: %w", name, err)
	}
	return text, nil
}
