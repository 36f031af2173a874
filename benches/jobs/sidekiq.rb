# Performs the task TASK with COUNT jobs in a Sidekiq process, prints one figure, and exits.

COUNT = Integer(ENV.fetch("COUNT"))
STARTS = Queue.new

def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

def finish(figure)
  puts figure
  $stdout.flush
  exit!(0)
end

class EmptyJob
  include Sidekiq::Worker

  def perform(_number) = STARTS << now
end

Sidekiq.logger.level = Logger::ERROR

begin
  Sidekiq.redis(&:flushall)
rescue Redis::CannotConnectError
  sleep 0.1
  retry
end

case ENV.fetch("TASK")
when "add"
  callers = Sidekiq.options[:concurrency]
  start = now
  Array.new(callers) { Thread.new { (COUNT / callers).times { |number| EmptyJob.perform_async(number) } } }.each(&:join)
  finish(COUNT / (now - start))
when "drain"
  (0...COUNT).each_slice(1000) { |numbers| Sidekiq::Client.push_bulk("class" => EmptyJob, "args" => numbers.map { [_1] }) }
  Thread.new do
    first = STARTS.pop
    sleep 0.01 until STARTS.size == COUNT - 1
    finish(COUNT / (now - first))
  end
when "idle"
  Thread.new do
    times = Array.new(COUNT) do |number|
      sleep 0.01
      start = now
      EmptyJob.perform_async(number)
      STARTS.pop - start
    end
    finish(1000 * times.sort[COUNT / 2])
  end
end
