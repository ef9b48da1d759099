# Sidekiq's side of the benchmark: a job that appends its number to the ledger.
require "sidekiq"

# Sidekiq 6 would print a warning of its Redis client for each job.
Redis.silence_deprecations = true if defined?(Redis.silence_deprecations)

redis = {url: "redis://#{ENV.fetch("BACKLOG_ADDRESS")}/0"}

Sidekiq.configure_client { |config| config.redis = redis }

Sidekiq.configure_server do |config|
  config.redis = redis
  config.logger.level = Logger::WARN
  LEDGER = File.open(ENV.fetch("BACKLOG_LEDGER"), "a")
end

class RecordJob
  include Sidekiq::Job

  def perform(number)
    LEDGER.syswrite("#{number}\n")
  end
end

# Repeats a bulk that is refused because of the load, as common/patiently.js does.
def fill(jobs)
  jobs.times.each_slice(1_000) do |numbers|
    attempts = 0
    begin
      RecordJob.perform_bulk(numbers.map { |number| [number] })
    rescue => error
      raise if !error.message.include?("CASSIO_OVERLOADED") || (attempts += 1) == 600
      sleep 0.1
      retry
    end
  end
end
