package service

import "context"

// afterBarrier waits for a read barrier, and then calls read, if any, on the applier goroutine. After
// an error, read may still be running, so the caller must not use its results.
func (s *Service) afterBarrier(ctx context.Context, read func()) error {
	done := make(chan error, 1)
	s.node.SubmitRead(func(_ uint64, err error) {
		if err == nil && read != nil {
			read()
		}
		done <- err
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
