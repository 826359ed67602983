package host

import (
	"cmp"
	"errors"
	"log/slog"
	"net"
	"os"
)

// BootID returns the kernel's name for this start of the machine, or "" if it is unknown.
func BootID(log *slog.Logger) string { return bootID(readBootID, log) }

func bootID(read func() (string, error), log *slog.Logger) string {
	id, err := read()
	if err != nil || id == "" {
		log.Warn("cannot read the boot id", "err", err, "effect", "a crash of the broker counts as a power cut", "fix", bootIDFix)
		return ""
	}
	return id
}

// Address returns the first IP address by which other machines may reach this
// one, or else the loopback address.
func Address(log *slog.Logger) string { return address(net.InterfaceAddrs, log) }

func address(list func() ([]net.Addr, error), log *slog.Logger) string {
	addrs, err := list()
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	log.Warn("advertising 127.0.0.1 for a wildcard listener", "err", cmp.Or(err, errors.New("no interface has a routable address")),
		"effect", "other machines cannot use this broker", "fix", "set advertise or peer-advertise; under systemd, allow AF_NETLINK in RestrictAddressFamilies")
	return "127.0.0.1"
}

// CheckMetrics logs if the source of the process and host metrics is missing.
func CheckMetrics(log *slog.Logger) {
	if _, err := os.Stat("/proc/meminfo"); err != nil {
		log.Info("working without /proc", "err", err, "effect", "metrics of memory, open files and disk queues are unknown", "fix", "run on Linux with /proc mounted")
	}
}
