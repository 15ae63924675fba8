# The job of Sidekiq's workers, and their producer: ruby_jobs.rb NAME
require "sidekiq"

def record(file_name, job_id)
  File.write(file_name, "#{job_id}\n", mode: "a")
end

class Run
  include Sidekiq::Worker

  def perform(job_id)
    record("ran", job_id)
  end
end

if $PROGRAM_NAME == __FILE__
  (0..).each do |number|
    job_id = "immediate-#{ARGV[0]}-#{number}"
    begin
      Run.perform_async(job_id)
      record("acknowledged", job_id)
    rescue StandardError => e
      warn "#{job_id} #{e.inspect}"
      record("refused", job_id)
    end
    sleep 0.02
  end
end
