# The job of Sidekiq's workers, and their producer: ruby_jobs.rb NAME
require "sidekiq"

# With --mixed, a third of the jobs are scheduled, and a third fail at their first attempt.
KINDS = ENV["MIXED_JOBS"] ? %w[immediate delayed retried] : %w[immediate]
DELAY_SECONDS = 5
if ENV["MIXED_JOBS"]
  settings = Sidekiq::VERSION.to_i < 7 ? Sidekiq.options : Sidekiq.default_configuration
  settings[:poll_interval_average] = 1
end

def record(file_name, job_id)
  File.write(file_name, "#{job_id}\n", mode: "a")
end

class Run
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(job_id)
    if job_id.start_with?("retried") && !File.exist?("failed-#{job_id}")
      File.write("failed-#{job_id}", "")
      raise "on purpose"
    end
    record("ran", job_id)
  end
end

if $PROGRAM_NAME == __FILE__
  (0..).each do |number|
    kind = KINDS[number % KINDS.size]
    job_id = "#{kind}-#{ARGV[0]}-#{number}"
    begin
      kind == "delayed" ? Run.perform_in(DELAY_SECONDS, job_id) : Run.perform_async(job_id)
      record("acknowledged", job_id)
    rescue StandardError => e
      warn "#{job_id} #{e.inspect}"
      record("refused", job_id)
    end
    sleep 0.02
  end
end
