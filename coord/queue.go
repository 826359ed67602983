package coord

// Each priority has its own queue, so that a flood of administrative commands
// can neither delay nor crowd out a failover.
const (
	brokerPriority = iota
	isrPriority
	adminPriority
	priorities
)

func priority(cmd Command) int {
	switch cmd.(type) {
	case RegisterBroker, UnfenceBroker, FenceBroker, StopBroker, SetFailedDirs, DemoteBroker:
		return brokerPriority
	case AlterISR, LeaveISR, EndDirMove, ReportLogEnds, OfferLogs, DisputeLeaders:
		return isrPriority
	}
	return adminPriority
}

func createsPartitions(cmd Command) bool {
	switch unwrap(cmd).(type) {
	case CreateTopic, CreateInternalTopic, RestoreTopic, AddPartitions:
		return true
	}
	return false
}

// A queue holds the commands of one priority. Any goroutine pushes to inbox;
// the other fields belong to the loop.
type queue struct {
	inbox     taskQueue
	tasks     []task // taken from the inbox, not handled yet
	forwarded int    // sent to the controller, not answered yet
}

// waiting returns the next tasks.
func (q *queue) waiting() []task {
	if len(q.tasks) == 0 && q.inbox.Len() > 0 {
		q.tasks, _ = q.inbox.PopAll(nil)
		q.inbox.Free() // another goroutine may be the next to turn
	}
	return q.tasks
}

// pop removes the first task that waiting returned.
func (q *queue) pop() (t task) {
	t, q.tasks[0], q.tasks = q.tasks[0], task{}, q.tasks[1:]
	return t
}

// A taskQueue is a *mem.Queue[task]. With a field of that type, Go would compile its methods
// again in every package that imports this one.
type taskQueue interface {
	Push(v task) (ok, mine bool)
	PopAll(dst []task) (out []task, open bool)
	Hand()
	Free()
	Close()
	Len() int
}
