import { PageHeader } from '../../kit/Layout';

export function Workflow({ id }: { id: string }) {
  return <PageHeader title={id} />;
}
