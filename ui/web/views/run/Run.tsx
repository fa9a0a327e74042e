import { PageHeader } from '../../kit/Layout';

export function Run(_: { id: string }) {
  return <PageHeader title="Run" />;
}
