package torture

import "syscall"

const sigStop, sigCont = syscall.SIGSTOP, syscall.SIGCONT

func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
