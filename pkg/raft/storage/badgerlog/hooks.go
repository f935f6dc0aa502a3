package badgerlog

import "runtime/debug"

// runHook calls Options.Observer or Options.Fatal. A panic there must neither interrupt a write nor
// end the process.
func (l *Log) runHook(hook func()) {
	defer func() {
		if value := recover(); value != nil {
			l.logger.Error("Options.Observer or Options.Fatal panicked", "panic", value, "stack", string(debug.Stack()))
		}
	}()
	hook()
}
