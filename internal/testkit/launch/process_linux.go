package launch

import "syscall"

const sigStop, sigCont = syscall.SIGSTOP, syscall.SIGCONT

// ChildAttr gives a child its own process group, so that Ctrl-C reaches only the
// parent, and has it killed when the parent dies.
func ChildAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
