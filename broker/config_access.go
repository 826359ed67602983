package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

// This file decides whether a broker may run without logins.

// exposedPorts returns the ports on which other hosts would have access without a login or a
// certificate. It returns none if auth is written, since that is then the operator's choice.
func (c *Config) exposedPorts() (all []string) {
	add := func(name, addr string, guarded bool) {
		if c.Auth == "" && addr != "" && !guarded && !config.IsLoopback(addr) {
			all = append(all, name+" "+addr)
		}
	}
	add("listen", c.Listen, false)
	add("tls-listen", c.TLSListen, c.TLSClientCA != "")
	for _, t := range c.Tenants {
		add("tenant "+t.Name, t.Listen, t.TLS && c.TLSClientCA != "")
	}
	for _, l := range c.kafkaListeners() {
		add("the Kafka listener "+l.Name, l.Listen, l.clientCA(c) != "" && l.ClientCerts != "optional")
	}
	add("the peer port", c.peerListen(), c.PeerCA != "")
	add("replica-listen", c.ReplicaListen, c.PeerCA != "")
	add("http", c.HTTP, c.HTTPRecords != "on")
	return all
}

// exposure describes exposedPorts and what to do about them. It is empty if there are none.
func (c *Config) exposure() string {
	ports := c.exposedPorts()
	if len(ports) == 0 {
		return ""
	}
	return fmt.Sprintf("auth is not set, so anyone who reaches %s has access without a login; set up TLS and logins, "+
		"as `teralog cluster init` does, or accept that with auth = none (--auth none, TERALOG_AUTH=none)", strings.Join(ports, ", "))
}

// checkAccessOnDisk refuses what the data directories already show to be wrong. It opens none of
// them, so it can run beside a broker, and before any port serves.
func (c *Config) checkAccessOnDisk(disk vfs.FS) error {
	if c.requiresLogin() {
		return nil
	}
	if security.HasLoginMarker(disk, c.Dirs()[0]) {
		return errLoginsRequired
	}
	exposure := c.exposure()
	if exposure == "" {
		return nil
	}
	level := 0 // of a new broker
	for _, dir := range c.Dirs() {
		found, err := storage.LevelOf(disk, dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			found = 1 // the start reports the error, or else checkAccess decides
		}
		level = max(level, found)
	}
	if level == 0 || level >= feature.WrittenAuth {
		return exitcode.With(exitcode.Config, errors.New(exposure))
	}
	return nil
}

var errLoginsRequired = exitcode.With(exitcode.Config, errors.New("this cluster requires logins, and this broker would serve clients "+
	"without them; set auth as on the other brokers. To turn logins off, a superuser first runs `teralog cluster logins off`"))

// checkAccess is like checkAccessOnDisk for current metadata, which a new broker gets only from the others.
func (c *Config) checkAccess(image *coord.Image) error {
	if c.requiresLogin() {
		return nil
	}
	if auth.Required(image) {
		return errLoginsRequired
	}
	if exposure := c.exposure(); exposure != "" && image.Level() >= feature.WrittenAuth {
		return exitcode.With(exitcode.Config, errors.New(exposure))
	}
	return nil
}

// reportExposure adds only a warning, or a rolling upgrade would never see a healthy cluster.
func (c *Config) reportExposure(r *health.Report) {
	if exposure := c.exposure(); exposure != "" {
		r.Warning("auth_unset", exposure, "") // the upgrade looks for this kind
	}
}

// accessNotes returns what `config check` says about defaults that refuse someone. They are
// safe, so a running broker does not warn of them.
func (c *Config) accessNotes() (all []string) {
	if c.HTTP != "" && !c.requiresLogin() && c.HTTPRecords == "logins" && c.From["http-records"] == "" {
		all = append(all, "the console and the HTTP API show no records, because this broker has no logins; "+
			"set auth, or http-records = local if no proxy or other user on this host can reach "+c.HTTP)
	}
	for _, l := range c.KafkaListeners {
		if l.clientCA(c) != "" && c.TLSPrincipal != "none" && !l.NoCertLogin && !l.certLogin() {
			all = append(all, fmt.Sprintf("kafka-listener %s lists a mechanism in sasl, so a client certificate is no login there; "+
				"add cert-login=true if its CAs may name any user, or cert-login=false to confirm", l.Name))
		}
	}
	return all
}
