package racknet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
)

// Hub is the address of the process that calls Create.
const Hub = "198.18.255.1"

func rackPrefix(rack int) string { return fmt.Sprintf("198.18.%d.", rack) }

// A Host is one machine. Racks count from 0 and numbers from 1, both up to 254.
type Host struct{ Rack, Number int }

// IP returns the host's address.
func (h Host) IP() string { return fmt.Sprint(rackPrefix(h.Rack), h.Number) }

func (h Host) name() string { return fmt.Sprintf("r%dh%d", h.Rack, h.Number) }

// Command returns a command that runs on the host.
func (h Host) Command(args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--net=/run/netns/" + h.name()}, args...)...)
}

// Isolated returns a command that runs in empty namespaces, where it may call Create.
func Isolated(ctx context.Context, args ...string) *exec.Cmd {
	prefix := []string{"--map-root-user", "--net", "--mount", "sh", "-c", `mount -t tmpfs none /run && exec "$@"`, "sh"}
	return exec.CommandContext(ctx, "unshare", append(prefix, args...)...)
}

// Create makes the hosts, and joins them and the Hub by a bridge.
func Create(hosts []Host) error {
	addrs, err := net.InterfaceAddrs()
	if err != nil || len(addrs) > 0 {
		return errors.Join(errors.New("this process is not in an empty network namespace"), err)
	}
	commands := []string{"link set lo up", "link add name switch up address 02:00:00:00:00:01 type bridge", "address add " + Hub + "/16 dev switch"}
	for _, h := range hosts {
		name := h.name()
		commands = append(commands,
			"netns add "+name,
			"link add name "+name+" up master switch type veth peer name eth0 netns "+name,
			"-n "+name+" address add "+h.IP()+"/16 dev eth0",
			"-n "+name+" link set eth0 up",
			"-n "+name+" link set lo up")
	}
	for _, command := range commands {
		if out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", command, err, out)
		}
	}
	return nil
}
