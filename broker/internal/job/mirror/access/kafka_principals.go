package access

import (
	"errors"
	"regexp"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/wire"
)

// subjectStart matches the names that Kafka takes from certificates, unless it has mapping rules.
var subjectStart = regexp.MustCompile(`^(?i:CN|C|L|ST|STREET|O|OU|UID|DC|\d+(\.\d+)+)=`)

// checkPrincipal returns why the client that a rule of Kafka means would have another name here.
func checkPrincipal(l host.Logins, k protocol.ACL) error {
	name, isUser := strings.CutPrefix(k.Principal, protocol.UserPrefix)
	switch subject := subjectStart.MatchString(name); {
	case !isUser || name == wire.Wildcard || name == "ANONYMOUS":
	case subject && !l.Subjects:
		return errors.New("it names a certificate's subject; set tls-principal = subject on every broker")
	case !subject && l.Subjects && l.Required && !l.Passwords && l.Issuer == "":
		return errors.New("every client here is named by its certificate's subject; change tls-principal or auth")
	}
	return nil
}

// checkDenials refuses rules among which a denial would stop binding its client.
func checkDenials(l host.Logins, rules []protocol.ACL) error {
	for _, k := range rules {
		if err := checkPrincipal(l, k); err != nil && k.Permission != protocol.PermissionAllow {
			return host.Refusef("the denial for %.300q on %.250q would stop binding: %w, or do without --acls",
				k.Principal, k.Name, err)
		}
	}
	return nil
}
