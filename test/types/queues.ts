/** The types of the inputs and results of jobs. */
import type { JobState, Queue, Store, WorkSettings } from 'kontiki'
import { expectTypeOf } from 'vitest'

interface Mail {
  to: string
}

export async function producersPassTheInput(store: Store): Promise<void> {
  const mails = store.queue<Mail, string>('mails')
  await mails.add({ to: 'ada' }, { priority: 'high' })
  // @ts-expect-error: an input of a different type
  await mails.add('ada')
  // @ts-expect-error: priorities are not numbers
  await mails.add({ to: 'ada' }, { priority: 1 })

  await mails.addAll([{ input: { to: 'ada' } }])
  // @ts-expect-error: an input of a different type
  await mails.addAll([{ input: { to: 1 } }])
}

export async function handlersReturnTheResult(mails: Queue<Mail, string>): Promise<void> {
  await mails.work(async (mail) => {
    expectTypeOf(mail).toEqualTypeOf<Mail>()
    return 'sent'
  })
  // @ts-expect-error: a result of a different type
  await mails.work(async () => 1)
  // @ts-expect-error: the handler needs a field that the input lacks
  await mails.work((mail: Mail & { subject: string }) => mail.subject)
}

export async function storedJobsKeepTheirTypes(mails: Queue<Mail, string>): Promise<void> {
  expectTypeOf((await mails.get('id'))?.result).toEqualTypeOf<string | undefined>()
  for await (const job of mails.jobs('failed')) {
    expectTypeOf(job.input).toEqualTypeOf<Mail | undefined>()
  }
  // @ts-expect-error: there is no such state
  mails.jobs('completed')
}

export async function countsHaveTheirStates(mails: Queue<Mail, string>): Promise<void> {
  expectTypeOf(await mails.counts()).toEqualTypeOf<Record<JobState, number>>()
  expectTypeOf(await mails.counts({ states: ['due'] })).toEqualTypeOf<{ due: number }>()
  // @ts-expect-error: there is no such state
  await mails.counts({ states: ['active'] })
}

export async function backoffReceivesTheInput(mails: Queue<Mail, string>): Promise<void> {
  await mails.work(() => 'sent', { backoff: (attempt, _, { input }) => attempt * input.to.length })
  // @ts-expect-error: the function must not be async
  await mails.work(() => 'sent', { backoff: async () => 1 })
}

export async function changesHaveTheValuesOfTheStore(store: Store<number>): Promise<void> {
  await store.queue('untyped').work((input, { changes }) => {
    expectTypeOf(input).toBeUnknown()
    changes.push({ put: 'sent', value: 1 })
    // @ts-expect-error: the store holds numbers
    changes.push({ put: 'sent', value: 'one' })
  })
}

export function plainWorkSettingsFitEveryQueue(mails: Queue<Mail, string>): void {
  type MailSettings = NonNullable<Parameters<typeof mails.work>[1]>
  expectTypeOf<MailSettings>().toExtend<WorkSettings>()
  expectTypeOf<WorkSettings>().toExtend<MailSettings>()
}
