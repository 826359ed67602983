package repl

const (
	viewsPerBlock = 4
	// singleViews is how many Views a partition allocates one by one, so that the many
	// partitions that are hardly used hold no spare ones.
	singleViews = 64
)

// A viewAllocator returns zeroed Views, several from one allocation. They are never
// reused, since a reader may keep one for any time.
type viewAllocator struct {
	free  []View
	count int // up to singleViews
}

func (a *viewAllocator) new() *View {
	if a.count < singleViews {
		a.count++
		return new(View)
	}
	if len(a.free) == 0 {
		a.free = make([]View, viewsPerBlock)
	}
	v := &a.free[0]
	a.free = a.free[1:]
	return v
}
